//go:build linux

package slots

import "testing"

const gb = 1 << 30

func TestLimit(t *testing.T) {
	for name, c := range map[string]struct {
		usage Usage
		want  int64
	}{
		"half of the room":          {Usage{Disk: 200 * gb, Free: 100 * gb}, 49 * gb},
		"the same as WAL piles up":  {Usage{Disk: 200 * gb, Free: 60 * gb, Held: 40 * gb}, 49 * gb},
		"a small disk":              {Usage{Disk: 10 * gb, Free: 6 * gb}, 2 * gb},
		"a full disk":               {Usage{Disk: 200 * gb, Free: gb}, MinLimit},
		"a user's slot that idles":  {Usage{Disk: 200 * gb, Free: 100 * gb, HasUserSlots: true}, 49 * gb},
		"a user's slot far behind":  {Usage{Disk: 200 * gb, Free: 22 * gb, Held: 100 * gb, HasUserSlots: true, UserHeld: 100 * gb}, 110 * gb},
		"one that fills the disk":   {Usage{Disk: 200 * gb, Free: 2 * gb, Held: 120 * gb, HasUserSlots: true, UserHeld: 120 * gb}, 60 * gb},
		"the mirror behind instead": {Usage{Disk: 200 * gb, Free: 22 * gb, Held: 100 * gb, HasUserSlots: true}, 60 * gb},
	} {
		c.usage.Between = 2 * gb
		if got := c.usage.Limit(); got != c.want || !c.usage.Fits(got) {
			t.Errorf("%s: got %d, want %d, which fits: %t", name, got, c.want, c.usage.Fits(got))
		}
	}
}

// TestLimitStaysAheadOfUserSlot changes the limit only when it no longer fits, as the engine does.
func TestLimitStaysAheadOfUserSlot(t *testing.T) {
	u := Usage{Disk: 200 * gb, Free: 150 * gb, Between: 2 * gb, HasUserSlots: true}
	limit, changes := u.Limit(), 0
	for ; u.Free > 4*gb; u.Free -= gb / 4 {
		u.Held += gb / 4
		if u.UserHeld = u.Held; u.UserHeld >= limit {
			t.Fatalf("the limit of %d invalidates the slot: %+v", limit, u)
		}
		if !u.Fits(limit) {
			limit, changes = u.Limit(), changes+1
		}
	}
	if changes > 20 {
		t.Errorf("the limit changed %d times", changes)
	}
}
