//go:build linux || darwin

package playground

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestSplitWords(t *testing.T) {
	for line, want := range map[string][]string{
		" # a comment":           nil,
		"lose\tdb1  db2 # both":  {"lose", "db1", "db2"},
		`--reason="it's; ok" ''`: {"--reason=it's; ok", ""},
		`a\ b '\' "\"\n" $é#1`:   {"a b", `\`, `"\n`, "$é#1"},
	} {
		if got, err := splitWords(line); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %q, %v; want %q", line, got, err, want)
		}
	}
	for _, line := range []string{`lose "db1`, `lose db1\`, "pair list | head", "lose db1; quit"} {
		if got, err := splitWords(line); err == nil || got != nil {
			t.Errorf("%s: got %q, %v; want only an error", line, got, err)
		}
	}
}

func TestPastedRemedy(t *testing.T) {
	for _, line := range []string{"systemctl start witnessd", "on db1 sudo systemctl start witness-agent; sudo true"} {
		if err := new(playground).execute(t.Context(), line); !strings.Contains(fmt.Sprint(err), "start NAME") {
			t.Errorf("%s: got %v", line, err)
		}
	}
}

func TestUnknownCommand(t *testing.T) {
	for line, want := range map[string]string{
		"list":             "did you mean witnessctl pair list?",
		"switchover sales": "did you mean witnessctl pair switchover NAME?",
		"frobnicate":       `there is no command "frobnicate" (see help)`,
	} {
		if err := new(playground).execute(t.Context(), line); !strings.HasSuffix(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

// fakeSession is a database that acknowledges the rows in drop without storing them.
type fakeSession struct {
	drop               []int
	insertErr, readErr error

	mu   sync.Mutex
	rows map[int]bool
}

func (*fakeSession) close() {}

func (s *fakeSession) insert(_ context.Context, row int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rows[row] = !slices.Contains(s.drop, row)
	if row > 5 {
		return s.insertErr
	}
	return nil
}

func (s *fakeSession) readRows(context.Context) (map[int]bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.rows), s.readErr
}

func TestVerify(t *testing.T) {
	for want, s := range map[string]*fakeSession{
		", 0 lost": {},
		", 2 lost": {drop: []int{1, 3}},
		"5 rows acknowledged, lost rows unknown (no host accepts writes)": {insertErr: errReadOnly},
		"lost rows unknown": {readErr: io.EOF},
	} {
		synctest.Test(t, func(t *testing.T) {
			s.rows = map[int]bool{}
			w := &writer{connect: func(context.Context, *machine) (session, error) { return s, nil }}
			go w.writeTo(t.Context(), &machine{name: "db1"})
			time.Sleep(time.Second)
			if got := w.verify(t.Context(), verifyTimeout).describe(); !strings.Contains(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func TestPauses(t *testing.T) {
	db1, db2, now := &machine{}, &machine{}, time.Unix(0, 0)
	var s progress
	for row, step := range []struct {
		host           *machine
		after, longest time.Duration
		pauses         int
	}{
		{db1, time.Hour, 0, 0},
		{db1, time.Second, time.Second, 0},
		{db2, time.Millisecond, time.Second, 1},
		{db2, time.Minute, time.Minute, 2},
	} {
		now = now.Add(step.after)
		if s.acknowledge(row, step.host, now); s.longest != step.longest || s.pauses != step.pauses {
			t.Errorf("row %d: %d pauses, longest %v; want %d and %v", row, s.pauses, s.longest, step.pauses, step.longest)
		}
	}
}

func TestTourFindsBrokenGuarantees(t *testing.T) {
	db1, db2 := &machine{name: "db1"}, &machine{name: "db2"}
	e := expectation{limit: time.Second, replaced: db1}
	for want, r := range map[string]result{
		"<nil>":             {progress: progress{host: db2, longest: time.Second}},
		"paused for 2.00 s": {progress: progress{host: db2, longest: 2 * time.Second}},
		"did not take over": {progress: progress{host: db1}},
		"1 lost":            {progress: progress{host: db2}, lost: 1},
		"unknown":           {progress: progress{host: db2}, unknown: errNoPrimary},
	} {
		if got := fmt.Sprint(e.check(r)); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
