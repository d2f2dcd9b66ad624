package remedy

import "testing"

// TestSingleFindings pins the verdict on each finding under each setting. A lower one would let a node vote too early.
func TestSingleFindings(t *testing.T) {
	settings := [...]Evidence{0, Strict, VouchLog, VouchCopy, Strict | VouchLog | VouchCopy}
	for finding, want := range map[Evidence][len(settings)]Verdict{
		0:             {Intact, Intact, Intact, Intact, Intact},
		SawUnfinished: {UnfinishedWrite, Damaged, Vouched, UnfinishedWrite, Vouched},
		SawReboot:     {Rebooted, Copied, Rebooted, Vouched, Vouched},
		SawMove:       {Moved, Copied, Moved, Vouched, Vouched},
		SawCopy:       {Copied, Copied, Copied, Vouched, Vouched},
		SawDamage:     {Damaged, Damaged, Vouched, Damaged, Vouched},
		SawReport:     {Damaged, Damaged, Damaged, Damaged, Damaged},
		SawLoss:       {Lost, Lost, Lost, Lost, Lost},
	} {
		for i, setting := range settings {
			if got := (finding | setting).Verdict(); got != want[i] {
				t.Errorf("%010b: got %v, want %v", finding|setting, got, want[i])
			}
		}
	}
}

// TestNoFindingHidesAnother adds the findings in every order, under all settings. After each one, the verdict must be the
// highest that any of them gets alone.
func TestNoFindingHidesAnother(t *testing.T) {
	var add func(settings, found Evidence, want Verdict)
	add = func(settings, found Evidence, want Verdict) {
		if got := (settings | found).Verdict(); got != want {
			t.Fatalf("%010b: got %v, want %v", settings|found, got, want)
		}
		for next := SawUnfinished; next <= SawLoss; next <<= 1 {
			if !found.Has(next) {
				add(settings, found|next, max(want, (settings|next).Verdict()))
			}
		}
	}
	for settings := Evidence(0); settings <= Strict|VouchLog|VouchCopy; settings += Strict {
		add(settings, 0, Intact)
	}
}

// TestBestEffort checks which verdicts let a node do without a recovery quorum.
func TestBestEffort(t *testing.T) {
	want := map[Verdict]bool{UnfinishedWrite: true, Rebooted: true, Moved: true, Copied: true}
	for v := range Lost + 1 {
		if v.BestEffort() != want[v] {
			t.Errorf("%v: got %v", v, v.BestEffort())
		}
	}
}

// TestIf checks that a finding counts only if it was made.
func TestIf(t *testing.T) {
	if got := SawCopy.If(true) | SawLoss.If(false); got != SawCopy {
		t.Errorf("got %010b", got)
	}
}
