// Package vm holds tests that boot a stock Debian system in QEMU. They check what depends on the kernel and on systemd:
// power cuts under ext4 and XFS, the shipped unit under a memory limit of cgroup v2, and 'run --cpu-limit' as an
// ordinary user. Each check has a control, which must fail it for the expected reason.
//
// The guest has one emulated CPU and no network device. While it computes, its clock counts instructions, and all
// deadlines are on that clock, so a busy host makes the tests slower without failing them. While it is idle, its clock
// follows the host's.
//
// The test binary also runs in the guest, as an agent that the tests call over a serial port.
//
// The tests need the build tag vm. Run them with 'make vm-test'; see docs/internals/testing.md.
package vm
