package failback

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

func newRecord() pair.Record {
	return pair.Record{
		Stage: pair.StageReady, Mode: pair.ModeAutomatic, Right: pair.RightLeased, Primary: "b", Mirror: "a",
		Members: [2]pair.Member{{Host: "a"}, {Host: "b"}},
		Policy:  pair.Policy{Preference: pair.Preference{Host: "a", Window: "sat 22:00-02:00"}},
	}
}

func TestIsDue(t *testing.T) {
	now := time.Date(2027, 1, 3, 1, 0, 0, 0, time.UTC).In(time.FixedZone("", 9*3600)) // a Sunday
	ago := func(d time.Duration) int64 { return now.Add(-d).UnixMilli() }
	setWindow := func(text string) func(*pair.Record) {
		return func(r *pair.Record) { r.Policy.Preference.Window = text }
	}
	for name, c := range map[string]struct {
		change func(*pair.Record)
		want   bool
	}{
		"open since yesterday":    {setWindow("Fri,Sat 22:00-02:00"), true},
		"opens now":               {setWindow("daily 01:00-02:00"), true},
		"closes now":              {setWindow("daily 00:00-01:00"), false},
		"opens tonight":           {setWindow("sun 22:00-02:00"), false},
		"no window":               {setWindow(""), false},
		"already primary":         {func(r *pair.Record) { r.Primary, r.Mirror = "a", "b" }, false},
		"exposed":                 {func(r *pair.Record) { r.Right = pair.RightSole }, false},
		"in a drill":              {func(r *pair.Record) { r.Drill = &pair.Drill{} }, false},
		"just armed":              {func(r *pair.Record) { r.Changed = ago(time.Minute) }, false},
		"procedure in the window": {func(r *pair.Record) { r.Last = &pair.Outcome{Ended: ago(2 * time.Hour)} }, false},
		"procedure before it":     {func(r *pair.Record) { r.Last = &pair.Outcome{Ended: ago(4 * time.Hour)} }, true},
	} {
		r := newRecord()
		if c.change(&r); isDue(r, now) != c.want {
			t.Errorf("%s: want %v", name, c.want)
		}
	}
}

func TestChangePreference(t *testing.T) {
	r := newRecord()
	if p, bad := ChangePreference(r, new(""), nil); bad != nil || p != (pair.Preference{}) {
		t.Errorf("clearing the host: %v, %v", p, bad)
	}
	if p, bad := ChangePreference(r, nil, nil); bad != nil || p != r.Policy.Preference {
		t.Errorf("no change: %v, %v", p, bad)
	}
	for _, c := range [][2]string{
		{"c", ""}, {"", "daily 01:00-02:00"}, {"a", "daily"}, {"a", "01:00-02:00"}, {"a", "sat 01:00-01:05"},
		{"a", "sat,sat 01:00-02:00"}, {"a", "sat 01:00-25:00"}, {"a", "sat 01:00-02:00 CET"},
	} {
		if _, bad := ChangePreference(r, &c[0], &c[1]); bad == nil {
			t.Errorf("%q was accepted", c)
		}
	}
}
