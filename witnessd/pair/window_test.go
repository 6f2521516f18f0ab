package pair_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestWindow(t *testing.T) {
	const hour = 60
	for _, test := range []struct {
		pair.Window
		text string
		open []string // the first and the last moment
	}{
		{pair.Window{Degree: pair.DegreePlug, Day: 6, From: 2 * hour, To: 4 * hour}, "sat 02:00-04:00",
			[]string{"2026-12-26T02:00:00Z", "2026-12-26T03:59:59Z"}},
		{pair.Window{Degree: pair.DegreePlug, Day: 7, From: 23*hour + 30, To: 30}, "sun 23:30-00:30",
			[]string{"2026-12-27T23:30:00Z", "2026-12-28T00:29:59Z"}},
		{pair.Window{Degree: pair.DegreeSwitchover, Day: 1, To: 10}, "mon 00:00-00:10",
			[]string{"2026-12-28T00:00:00Z", "2026-12-28T00:09:59Z"}},
	} {
		policy := pair.DefaultPolicy()
		if policy.Drills = test.Window; policy.Validate() != nil || test.String() != test.text {
			t.Errorf("%v: %q", test.Window, policy.Validate())
		}
		first, last := parseTime(t, test.open[0]), parseTime(t, test.open[1])
		for _, moment := range []int64{first, last} {
			if opened, is := test.Opened(moment); !is || opened != first {
				t.Errorf("%v at %v: %v, opened %v", test.Window, moment, is, time.UnixMilli(opened).UTC())
			}
		}
		if opened, _ := test.Opened(first + 7*24*3600_000 - 1); opened != first {
			t.Errorf("%v last opened at %v", test.Window, time.UnixMilli(opened).UTC())
		}
		for _, moment := range []int64{first - 1, last + 1000, first - 3*24*3600_000} {
			if _, is := test.Opened(moment); is {
				t.Errorf("%v is open at %v", test.Window, time.UnixMilli(moment).UTC())
			}
		}
	}
	if _, is := (pair.Window{}).Opened(parseTime(t, "2026-12-26T02:00:00Z")); is {
		t.Error("a pair without a window has one")
	}
	for _, bad := range []pair.Window{
		{Degree: 3, Day: 1, To: 60}, {Degree: 1, Day: 8, To: 60}, {Degree: 1, Day: 1, To: 9}, {Degree: 1, Day: 1, To: 1440},
	} {
		policy := pair.DefaultPolicy()
		if policy.Drills = bad; policy.Validate() == nil {
			t.Errorf("%v is accepted", bad)
		}
	}
}

func parseTime(t *testing.T, text string) int64 {
	t.Helper()
	moment, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t.Fatal(err)
	}
	return moment.UnixMilli()
}
