package watchdog

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/internal/protocol"
)

// countingEngine is a database that only records its fences.
type countingEngine struct {
	engine.Engine
	role   engine.Role
	hangs  bool // Observe hangs
	fails  int  // number of Fence calls that fail
	fenced []time.Time
}

func (e *countingEngine) Observe(ctx context.Context) (engine.State, error) {
	if e.hangs {
		<-ctx.Done()
		return engine.State{}, ctx.Err()
	}
	return engine.State{Running: true, Role: e.role}, nil
}

func (e *countingEngine) Fence(context.Context) error {
	if e.fails > 0 {
		e.fails--
		return errors.New("disk does not answer")
	}
	e.fenced = append(e.fenced, time.Now())
	return nil
}

func (e *countingEngine) Close() error { return nil }

// oneInstance returns a host with one database, and its agent's state files.
func oneInstance(dir string) (config.Config, state.Store) {
	c := config.Config{Host: "a", StateDir: dir, RunDir: dir, Instances: []config.Instance{{Name: "db", Engine: "demo"}}}
	return c, state.In(dir, dir)
}

func TestAtEnd(t *testing.T) {
	const until = 2700 * time.Millisecond
	file := lease.File{Pair: "p", Name: "payroll", Epoch: 3, Primary: "a", Mirror: "b", Longest: 3 * time.Second}
	other := file
	other.Primary = "b"
	forming := file
	forming.Epoch, forming.Primary = 0, ""
	mark := func(epoch protocol.Epoch, until time.Duration) *lease.Renew {
		return &lease.Renew{Epoch: epoch, Until: lease.Instant(until)}
	}
	for name, c := range map[string]struct {
		file *lease.File
		mark *lease.Renew // Until counts from the test's start
		eng  countingEngine
		// After a second an agent takes the lock, and writes a mark.
		agent bool
		renew *lease.Renew
		want  time.Duration // -1: never
	}{
		"the lease expires":          {file: &file, mark: mark(3, until), want: until},
		"already expired":            {file: &file, mark: mark(3, 1), want: 0},
		"standalone needs no lease":  {file: &file, mark: &lease.Renew{Epoch: 3, Endless: true}, want: -1},
		"no mark: one longest lease": {file: &file, want: 3 * time.Second},
		"a mark of another epoch":    {file: &file, mark: &lease.Renew{Epoch: 2, Endless: true}, want: 3 * time.Second},
		"the partner is primary":     {file: &other, mark: mark(3, 1), want: -1},
		"the pair forms":             {file: &forming, want: -1},
		"in no pair":                 {want: -1},
		"a mirror accepts no writes": {file: &file, eng: countingEngine{role: engine.RoleMirror}, want: -1},
		"a new agent renewed the lease": {
			file: &file, mark: mark(3, until), agent: true, renew: mark(3, 2*until), want: -1,
		},
		"a new agent hangs at startup": {file: &file, mark: mark(3, until), agent: true, want: until},
		"a later agent died as well":   {file: &file, mark: mark(3, until), renew: mark(3, 2*until), want: 2 * until},
		"the database does not answer": {
			file: &file, mark: mark(3, until), eng: countingEngine{hangs: true}, want: until + atEndProbeTimeout,
		},
		"the fence fails twice": {
			file: &file, mark: mark(3, until), eng: countingEngine{fails: 2}, want: until + 2*retryDelay,
		},
	} {
		t.Run(name, func(t *testing.T) {
			tt, dir := c, t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				eng := tt.eng
				eng.role = max(eng.role, engine.RolePrimary)
				c, m := oneInstance(dir)
				start := lease.Instant(time.Hour)
				write := func(r *lease.Renew) {
					if r != nil {
						at := *r
						at.Until += start
						if err := m.Mark("db").Write(at); err != nil {
							t.Fatal(err)
						}
					}
				}
				if tt.file != nil {
					if err := m.Epoch("db").Save(*tt.file); err != nil {
						t.Fatal(err)
					}
				}
				write(tt.mark)
				time.AfterFunc(time.Second, func() { write(tt.renew) })
				if tt.agent {
					time.AfterFunc(time.Second, func() {
						lock, err := m.Lock()
						if err != nil {
							t.Error(err)
						}
						t.Cleanup(func() { _ = lock.Close() })
					})
				}
				err := AtEnd(t.Context(), c, KeeperOptions{
					Clock:   func() lease.Instant { return start.Add(time.Since(began)) },
					Engines: map[string]engine.Engine{"db": &eng},
				})
				if err != nil {
					t.Error(err)
				}
				time.Sleep(time.Minute)
				checkEnd(t, began, eng.fenced, tt.want)
			})
		})
	}
}

func checkEnd(t *testing.T, began time.Time, fenced []time.Time, want time.Duration) {
	t.Helper()
	switch {
	case want < 0 && len(fenced) > 0:
		t.Errorf("fenced after %v, never expected", fenced[0].Sub(began))
	case want >= 0 && len(fenced) != 1:
		t.Errorf("fenced %d times, want once after %v", len(fenced), want)
	case want >= 0:
		if late := fenced[0].Sub(began) - want; late < 0 || late > 2*atEndPollInterval {
			t.Errorf("fenced %v after the lease expired", late)
		}
	}
}
