//go:build planted

package fake

import (
	"errors"
	"flag"
	"os"
	"os/exec"
	"strconv"
	"testing"

	"github.com/paxbench/paxbench/internal/plant"
)

// The -plant flag lets a subprocess run a test with a bug enabled.
func init() {
	flag.Func("plant", "run the tests with the bug of that number", func(number string) error {
		b, err := strconv.Atoi(number)
		plant.Choose(plant.Bug(b))
		return err
	})
}

// CheckPlanted checks that certain tests can detect bugs. It runs each test in a subprocess, and expects it to
// fail with a deliberate bug enabled and to pass without the bug.
func CheckPlanted(t *testing.T, tests map[plant.Bug]string) {
	t.Setenv("TEST_LONG", "1") // some of these tests are long
	for bug, test := range tests {
		for _, planted := range []plant.Bug{bug, plant.None} {
			t.Run(test+"/"+planted.String(), func(t *testing.T) {
				out, err := exec.Command(os.Args[0], "-test.run=^"+test+"$",
					"-plant="+strconv.Itoa(int(planted))).CombinedOutput()
				var failed *exec.ExitError
				if found := errors.As(err, &failed); found != (planted != plant.None) || err != nil && !found {
					t.Errorf("%v\n%s", err, out)
				}
			})
		}
	}
}
