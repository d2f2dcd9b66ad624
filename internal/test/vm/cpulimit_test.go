//go:build vm && linux

package vm

import (
	"strings"
	"testing"
)

// An ordinary user may not create cgroups, so 'run --cpu-limit' refuses, and prints a command that is allowed to. Only
// a real systemd shows whether that command works. This test runs it as printed, and asks the kernel for the limits.
func TestCPULimitAsUser(t *testing.T) {
	g := boot(t, guestConfig{programs: programImage(t, program), systemd: true})
	// 'runuser -l' opens a session, as a login does.
	refusal := g.try(`runuser -l user -c 'paxbench run --cpu-limit 0.1 ` +
		`--keys 100 --rate 400 --warmup 0s --duration 3s --no-probe --allow-disturbed'`)
	_, command, _ := strings.Cut(refusal.Output, "start it like this:\n")
	command, _, _ = strings.Cut(strings.TrimSpace(command), "\n")
	if refusal.Code == 0 || !strings.HasPrefix(command, "systemd-run --user ") {
		t.Fatalf("want a refusal with a command that needs no root, got exit code %d:\n%s", refusal.Code, refusal.Output)
	}
	t.Logf("the refusal prints: %s", command)

	// runPrinted starts the command, waits until each node runs in its cgroup, and runs a script with these in $groups.
	runPrinted := func(t *testing.T, script string) Outcome {
		return g.in(t).try("command=$(cat <<'END'\n" + command + "\nEND\n)" + `
			runuser -l user -c "$command" &
			shopt -s nullglob
			started() { for group; do grep -qsw serve /proc/$(head -1 $group/cgroup.procs)/cmdline || return; done; }
			until groups=$(find /sys/fs/cgroup -name 'paxbench-*-node[123]'); set -- $groups; [ $# = 3 ] && started $groups; do
				kill -0 $!
				sleep 0.2
			done
			` + script + `
			wait $!`)
	}
	t.Run("limited", func(t *testing.T) {
		o := runPrinted(t, `for group in $groups; do
			until grep -q '^nr_throttled [1-9]' $group/cpu.stat; do kill -0 $!; sleep 0.2; done
			echo "throttled with cpu.max $(cat $group/cpu.max)"
		done`)
		if o.Code != 0 || strings.Count(o.Output, "throttled with cpu.max 10000 100000") != 3 {
			t.Fatalf("want exit code 0 and three nodes with a tenth of a core, got %d:\n%s", o.Code, o.Output)
		}
		t.Log("the run exits with 0, and the kernel has throttled each node at cpu.max 10000 100000")
	})
	t.Run("control", func(t *testing.T) {
		o := runPrinted(t, `echo max >$1/cpu.max`)
		if o.Code != 1 || !strings.Contains(o.Output, "lost its limit of 0.1 cores") {
			t.Fatalf("want exit code 1 because a node lost its limit, got %d:\n%s", o.Code, o.Output)
		}
		t.Log(o.Output[strings.LastIndex(o.Output, "\n")+1:])
	})
}
