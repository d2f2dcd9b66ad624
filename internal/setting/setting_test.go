package setting

import (
	"slices"
	"strconv"
	"testing"
)

// TestParsers checks that a rejected value leaves the variable as it was, and that a repeated flag keeps its order.
func TestParsers(t *testing.T) {
	one, list := 5, []int(nil)
	for _, p := range []Parser{Parsed(&one, strconv.Atoi), Repeated(&list, strconv.Atoi, nil)} {
		for _, text := range []string{"2", "1", "x"} {
			if err := p.Set(text); (err != nil) != (text == "x") {
				t.Errorf("%q: %v", text, err)
			}
		}
	}
	if s := (Setting{Value: Parsed(&one, strconv.Atoi)}); s.Variable().Int() != 1 || !slices.Equal(list, []int{2, 1}) {
		t.Errorf("the variables are %d and %v", one, list)
	}
}

// TestOnly checks that a command that borrows some settings gets these alone, and leaves the shared table intact.
func TestOnly(t *testing.T) {
	all := In(Load, Table{{Name: "rate"}, {Name: "rate-max"}, {Name: "keys"}})
	some := all.Only("rate keys")
	if len(some) != 2 || some[0].Name != "rate" || some[1].Name != "keys" || some[1].Section != Load ||
		all[1].Name != "rate-max" {
		t.Errorf("%+v of %+v", some, all)
	}
}
