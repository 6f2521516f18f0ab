package health

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// slowEngine answers after a delay. Its first reading of the progress always shows commits, from before the check.
type slowEngine struct {
	engine.Engine
	delay    time.Duration
	progress hosthealth.Progress
	err      error
	wasRead  bool
}

func (e *slowEngine) Kind() string              { return "slow" }
func (e *slowEngine) Exits() <-chan engine.Exit { return nil }

func (e *slowEngine) Observe(ctx context.Context) (engine.State, error) {
	select {
	case <-time.After(e.delay):
		return engine.State{Running: true}, nil
	case <-ctx.Done():
		return engine.State{}, ctx.Err()
	}
}

func (e *slowEngine) ReadProgress(context.Context) (hosthealth.Progress, error) {
	if !e.wasRead {
		e.wasRead = true
		return hosthealth.Committing, nil
	}
	return e.progress, e.err
}

func TestLateCheck(t *testing.T) {
	const half = 500 * time.Millisecond
	type outcome struct {
		took            time.Duration
		working, silent int // reports
		answered        bool
		state           hosthealth.State
	}
	for name, c := range map[string]struct {
		engine slowEngine
		want   outcome
	}{
		"in time": {slowEngine{delay: half}, outcome{half, 0, 0, true, hosthealth.Working}},
		"clients commit": {slowEngine{delay: 41 * half, progress: hosthealth.Committing},
			outcome{41 * half, 20, 0, true, hosthealth.Overloaded}},
		"idle and slow":  {slowEngine{delay: 5 * half}, outcome{5 * half, 0, 2, true, hosthealth.Working}},
		"idle and stuck": {slowEngine{delay: time.Hour}, outcome{6 * time.Second, 0, 6, false, hosthealth.Unknown}},
		"busy and stuck": {slowEngine{delay: time.Hour, progress: hosthealth.Computing},
			outcome{lateCheckTimeout, 30, 0, false, hosthealth.Overloaded}},
		"suspended": {slowEngine{delay: time.Hour, err: engine.ErrHung},
			outcome{time.Second, 0, 1, false, hosthealth.Unknown}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var got outcome
				const start = lease.Instant(time.Hour)
				began := time.Now()
				m := New(Options{
					Engine: &c.engine, Log: slog.New(slog.DiscardHandler),
					Clock: func() lease.Instant { return start.Add(time.Since(began)) },
					Post: func(ev lease.Event) {
						if e, ok := ev.(lease.HealthJudged); ok {
							got.state = e.Verdict.State
						}
						switch e, ok := ev.(lease.ObservationFailed); {
						case ok && e.Working:
							got.working++
						case ok && !e.Answered:
							got.silent++
						}
					},
				})
				m.SetLease(3 * time.Second)
				seen := m.checkHealth(t.Context())
				got.took, got.answered = time.Since(began), seen.Began == start
				if got != c.want {
					t.Errorf("got %+v, want %+v", got, c.want)
				}
				if warns := len(m.judge.listWarnings()) > 0; warns != (c.want.state == hosthealth.Overloaded) {
					t.Errorf("warns of overload: %v", warns)
				}
			})
		})
	}
}

func TestOverloadEndsWithTheRun(t *testing.T) {
	first := lease.Observation{Running: true, Run: "1"}
	for name, c := range map[string]struct {
		answers []lease.Observation
		lasts   bool
	}{
		"same run":  {[]lease.Observation{first}, true},
		"restarted": {[]lease.Observation{{Running: true, Run: "2"}}, false},
		"fenced":    {[]lease.Observation{{}, {Running: true, Run: "2"}}, false},
	} {
		const now = lease.Instant(time.Hour)
		var j hostJudge
		j.recordAnswer(&first, now)
		j.endReading(hosthealth.Committing, false, now)
		for range minOverloadReports {
			j.recordFailure(true, now)
		}
		for i := range c.answers {
			j.recordAnswer(&c.answers[i], now)
		}
		e := j.collectEvidence(t.Context(), now)
		if e.WorksLate != c.lasts || (e.Progress == hosthealth.Committing) != c.lasts {
			t.Errorf("%s: %+v", name, e)
		}
	}
}
