package upkeep

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
)

// plainDB is an engine without shared settings.
type plainDB struct{ engine.Engine }

func (plainDB) Kind() string { return "fake" }

// sharingDB accepts shared settings and records the requests.
type sharingDB struct {
	plainDB
	mu    sync.Mutex
	asked []*engine.Shared
	says  engine.SharedState
	err   error
	open  atomic.Int32 // sessions
}

// set changes how it answers from now on.
func (d *sharingDB) set(says engine.SharedState, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.says, d.err = says, err
}

// countCalls returns the number of Apply calls and the last argument.
func (d *sharingDB) countCalls() (times int, last *engine.Shared) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.asked) > 0 {
		last = d.asked[len(d.asked)-1]
	}
	return len(d.asked), last
}

func (d *sharingDB) Sharing() engine.Sharing { d.open.Add(1); return sharingRun{d} }

type sharingRun struct{ db *sharingDB }

func (r sharingRun) Apply(_ context.Context, want *engine.Shared) (engine.SharedState, error) {
	r.db.mu.Lock()
	defer r.db.mu.Unlock()
	r.db.asked = append(r.db.asked, want)
	return r.db.says, r.db.err
}
func (r sharingRun) Close() { r.db.open.Add(-1) }

// TestSharing: shared settings are applied immediately, reapplied periodically, and reported.
func TestSharing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, notified := &sharingDB{}, 0
		s := newSettingsSync(db, slog.New(slog.DiscardHandler), func() { notified++ })
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go s.run(ctx)
		asked := func() (int, *engine.Shared) { synctest.Wait(); return db.countCalls() }

		if times, _ := asked(); times != 0 {
			t.Fatal("settings were applied to an unpaired instance")
		}
		pending := engine.SharedState{RestartPending: []string{"max_connections"}}
		db.set(pending, nil)
		s.setDesired("p-1", &engine.Shared{Pair: "p-1", Revision: 5,
			Settings: []engine.Setting{{Name: "work_mem", Value: "1MB"}}, Logins: []string{"x"}})
		before, got := asked()
		if got == nil || got.Pair != "p-1" || got.Revision != 5 || got.Settings[0].Value != "1MB" || got.Logins[0] != "x" {
			t.Fatalf("applied %+v", got)
		}
		if got := s.currentState(); notified != 1 || got.Revision != 5 ||
			!slices.Equal(got.RestartPending, pending.RestartPending) {
			t.Errorf("notified %d times: %+v", notified, got)
		}
		s.setDesired("p-1", nil) // the witness knows that this host has it
		time.Sleep(settingsInterval + time.Millisecond)
		if times, got := asked(); times != before+1 || got == nil || notified != 1 {
			t.Errorf("applied %d times, last %+v; notified %d times", times-before, got, notified)
		}
		db.set(pending, errors.New("the server does not run"))
		synctest.Sleep(settingsInterval)
		if got := s.currentState(); got.Revision != 5 || got.RestartPending != nil {
			t.Errorf("state of a stopped server: %+v", got)
		}
		db.set(pending, nil)
		s.setDesired("p-2", nil) // another pair, for which nothing was set
		if got := s.currentState(); got.Revision != 0 {
			t.Errorf("state in another pair: %+v", got)
		}
		time.Sleep(settingsInterval)
		if _, got := asked(); got != nil {
			t.Errorf("applied %+v for another pair", got)
		}
	})
}

// TestNothingShared: an engine without shared settings rejects all but an empty set.
func TestNothingShared(t *testing.T) {
	s := newSettingsSync(plainDB{}, slog.New(slog.DiscardHandler), func() {})
	s.setDesired("p-1", &engine.Shared{Pair: "p-1", Revision: 5, Logins: []string{"x"}})
	if got := s.currentState(); got.Revision != 5 || len(got.Refused) != 1 || !strings.Contains(got.Refused[0], "fake") {
		t.Errorf("state: %+v", got)
	}
	s.setDesired("p-1", &engine.Shared{Pair: "p-1", Revision: 6})
	if got := s.currentState(); got.Revision != 6 || len(got.Refused) != 0 {
		t.Errorf("state: %+v", got)
	}
}

// TestSharingDisconnectsWithoutPair: the session of a removed pair would block a smart shutdown.
func TestSharingDisconnectsWithoutPair(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := &sharingDB{}
		s := newSettingsSync(db, slog.New(slog.DiscardHandler), func() {})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go s.run(ctx)
		for _, pair := range []string{"p-1", "", "p-2"} {
			s.setDesired(pair, nil)
			time.Sleep(settingsInterval + time.Millisecond)
			if open := db.open.Load(); (open == 1) != (pair != "") {
				t.Errorf("in pair %q, %d sessions are open", pair, open)
			}
		}
	})
}

// A restart must not be reported as pending once the database has restarted.
func TestRestartPendingEndsWithTheProcess(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := &sharingDB{says: engine.SharedState{RestartPending: []string{"max_connections"}}}
		s := newSettingsSync(db, slog.New(slog.DiscardHandler), func() {})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go s.run(ctx)
		s.setDesired("p", &engine.Shared{Revision: 1})
		for _, step := range []struct {
			run     string
			pending int
		}{{"first", 1}, {"second", 0}} {
			s.observe(lease.Observation{Role: lease.RoleMirror, Run: step.run})
			synctest.Wait()
			if got := s.currentState().RestartPending; len(got) != step.pending {
				t.Errorf("%s run: pending %v", step.run, got)
			}
			db.set(engine.SharedState{}, nil)
		}
	})
}
