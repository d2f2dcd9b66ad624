package budget

import "testing"

// A part that is added or resized must take its memory from another one.
func TestPartsAddUp(t *testing.T) {
	var sum int64
	for _, p := range New(Default, 7).Parts {
		sum += p.Share()
	}
	if sum != Default {
		t.Errorf("the parts have %d bytes of a budget of %d", sum, Default)
	}
}

// Holders that never give anything back must neither starve another one nor grow the part without a bound.
func TestHoldersThatHang(t *testing.T) {
	const limit, item = 1000, 100
	accounts := make([]Account, 500)
	part := (&pool{size: limit}).add("test", limit, len(accounts))
	for i := range accounts {
		a := &accounts[i]
		a.Part = part
		for range 100 {
			a.Take(item)
		}
		if i == 0 && a.Used() != 800 || i > 0 && i < 10 && a.Used() != item {
			t.Errorf("holder %d got %d bytes", i, a.Used())
		}
	}
	if part.Used() != 2*limit {
		t.Errorf("the part holds %d bytes", part.Used())
	}
	for i := range accounts {
		accounts[i].Set(0)
	}
	if part.Used() != 0 || !accounts[0].Take(10*limit) {
		t.Errorf("a part with %d bytes in use refuses a large item", part.Used())
	}
}

// A busy stage must get memory that others leave idle. Stages that hang must leave every other one its reserve, must not
// reach into another pool, and must together stay within the budget, as must the sizes that the metrics report.
func TestPartsShareTheirPool(t *testing.T) {
	const item = 1 << 10
	b := New(Min, 1)
	voteLimit := b.Votes.Limit()
	var used, assigned int64
	for _, p := range b.Parts {
		if p == b.Inbox && b.Votes.Limit() != voteLimit {
			t.Errorf("clients have left %d of %d bytes for votes", b.Votes.Limit(), voteLimit)
		}
		for a := (&Account{Part: p}); a.Take(item); {
		}
		if p.Used() < p.reserve()-p.aside {
			t.Errorf("%s got %d bytes", p.Name, p.Used())
		}
		used += p.Used()
	}
	for _, p := range b.Parts {
		assigned += p.Assigned()
	}
	if b.Uploads.Used() < 2*b.Uploads.Share() {
		t.Errorf("the first part got only %d bytes", b.Uploads.Used())
	}
	if used > Min || assigned > Min || assigned < Min-item {
		t.Errorf("%d bytes are in use, and %d are assigned", used, assigned)
	}
}
