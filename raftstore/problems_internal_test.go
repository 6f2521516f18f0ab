package raftstore

import (
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"
)

func TestDiskSpeed(t *testing.T) {
	// A letter of syncs is one measurement, and the letter of want below it is the problem after that measurement.
	durations := map[rune]time.Duration{'.': time.Millisecond, 's': 250 * time.Millisecond, 'T': 3 * time.Second}
	codes := map[string]string{"disk_slow": "s", "disk_too_slow": "T", "disk_failing": "E"}
	for _, test := range []struct{ syncs, want string }{
		{"..T..T.T.s.s.", "............."},
		{"ssss.s.s.....", "...sssssss..."},
		{"TTTTssss....", "...TTTTssss."},
		{"EEEE....", "...EEEE."},
	} {
		synctest.Test(t, func(t *testing.T) {
			var d diskSpeed
			got := ""
			for _, letter := range test.syncs {
				d.measure(func() error {
					time.Sleep(durations[letter])
					if letter == 'E' {
						return errors.New("read-only")
					}
					return nil
				})
				code := "."
				for _, p := range d.problems() {
					if code = codes[p.Code]; p.Unreliable == (code == "s") {
						t.Errorf("%+v", p)
					}
				}
				got += code
			}
			if got != test.want {
				t.Errorf("%s: got %s, want %s", test.syncs, got, test.want)
			}
		})
	}
}

func TestHungMeasurement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d diskSpeed
		d.measure(func() error {
			time.Sleep(hungSyncTimeout)
			if p := d.problems(); len(p) != 1 || !p[0].Unreliable {
				t.Errorf("problems: %+v", p)
			}
			return nil
		})
	})
}

func TestGoldenCommitRecord(t *testing.T) {
	want := commitRecord{Directory: "D", Last: position{9, 3}, TermChanges: []position{{4, 2}, {5, 3}}}
	if got := readCommitRecord("testdata/v1", "D"); !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v", got)
	}
	if got := readCommitRecord("testdata/v1", "other"); got.Last != (position{}) {
		t.Errorf("another directory reads %+v", got)
	}
}
