package lease_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

// untilExposure checks the database every 200 ms, and returns when and why the primary asks to expose. It returns 0 if
// that takes more than two minutes.
func (a *agent) untilExposure(policy func(*lease.WitnessResponse), change func(time.Duration, *lease.Observation)) (time.Duration, string) {
	for d := 200 * ms; d <= 2*time.Minute; d += 200 * ms {
		a.at(d)
		a.witnessResponds(policy)
		a.observeEngine(func(e *lease.Observation) { change(d, e) })
		r := a.report()
		if r.Request == protocol.RequestExpose {
			return d, r.RequestCause
		}
		if !r.Serving || r.CommitsWait || a.do.Op != lease.OpNone {
			a.t.Fatalf("at %v: serving %t, commits wait %t, operation %v", d, r.Serving, r.CommitsWait, a.do.Op)
		}
	}
	return 0, ""
}

// TestFlushOnSaturatedDiskIsNotSilence: the mirror confirms nothing, but its agent sees the flush advance for 10 s.
func TestFlushOnSaturatedDiskIsNotSilence(t *testing.T) {
	a := leasedPrimary(t)
	for d := 200 * ms; a.report().Request != protocol.RequestExpose; d += 200 * ms {
		a.at(d)
		a.witnessResponds()
		a.partnerGrants(a.now, func(e *lease.PartnerResponse) { e.Message.Flushing = d <= 10*time.Second })
		a.observeEngine(func(e *lease.Observation) { e.Position++ })
		if exposes := a.report().Request == protocol.RequestExpose; exposes != (d >= 12*time.Second) {
			t.Fatalf("at %v, asks to expose: %v", d, exposes)
		}
	}
}

func TestMirrorThatAdvancesIsKept(t *testing.T) {
	crawls := func(_ time.Duration, e *lease.Observation) {
		e.Position, e.MirrorFlushed, e.MirrorBacklog = e.Position+1000, e.MirrorFlushed+1, 45e6
	}
	for _, tt := range []struct {
		name   string
		limit  time.Duration
		change func(time.Duration, *lease.Observation)
		after  time.Duration
		cause  string
	}{
		{"up to the default limit", 0, crawls, 30200 * ms, "mirror has been behind for 30s, now by 45.0 MB, although it advances"},
		{"up to the pair's limit", 10 * time.Second, crawls, 10200 * ms,
			"mirror has been behind for 10s, now by 45.0 MB, although it advances"},
		{"for at least the mirror timeout", time.Second, crawls, 2200 * ms,
			"mirror has been behind for 2s, now by 45.0 MB, although it advances"},
		{"within one transaction", 0, func(_ time.Duration, e *lease.Observation) {
			e.Position, e.MirrorReceiving = 101, true
		}, 30200 * ms, "mirror has been behind for 30s, although it advances"},
		{"while it trails a steady load by 3 s", 0, func(d time.Duration, e *lease.Observation) {
			e.Position, e.MirrorFlushed = e.Position+1000, e.MirrorFlushed+1
			if d > 3*time.Second {
				e.MirrorFlushed = e.Position - 15000
			}
		}, 0, ""},
		{"until it goes silent", 0, func(d time.Duration, e *lease.Observation) {
			if d <= 10*time.Second {
				crawls(d, e)
			}
		}, 12 * time.Second, "mirror has confirmed nothing for 2s"},
		{"not if it is silent", 0, func(_ time.Duration, e *lease.Observation) { e.Position++ },
			2200 * ms, "mirror has confirmed nothing for 2s"},
		{"not if it only reconnects", 0, func(d time.Duration, e *lease.Observation) {
			if e.Position++; e.MirrorAttached {
				mirrorDetached(e)
			} else {
				e.MirrorAttached, e.MirrorFlushed = true, 100
			}
		}, 2 * time.Second, "mirror has confirmed nothing for 2s"},
		{"not while answers are withheld", 0, func(d time.Duration, e *lease.Observation) {
			crawls(d, e)
			e.AnswersWithheld, e.MirrorBacklog = d > 5*time.Second, 800
		}, 7 * time.Second,
			"mirror has been behind for 6.8s, now by 800 bytes, and answers to clients are withheld until it catches up"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for _, strict := range []bool{false, true} {
				policy := func(r *lease.WitnessResponse) { r.MirrorLagTimeout, r.Strict = tt.limit, strict }
				a := leasedPrimary(t)
				if a.witnessResponds(policy); strict {
					if tt.name == "not if it only reconnects" {
						continue // its commits are rightly reported to wait
					}
					a.finishOp()
				}
				if after, cause := a.untilExposure(policy, tt.change); after != tt.after || cause != tt.cause {
					t.Errorf("strict %t: exposes after %v: %q; want %v: %q", strict, after, cause, tt.after, tt.cause)
				}
			}
		})
	}
}

// TestLaggingMirrorDoesNotArm: progress keeps commits waiting, but only the baseline position proves anything (rule R8).
func TestLaggingMirrorDoesNotArm(t *testing.T) {
	a := solePrimary(t)
	a.exposedFor(5*time.Second, withSoleRight, nil)
	a.engine.Position = 1000
	a.finishOp() // hold
	for a.engine.MirrorFlushed < 1000 {
		if r := a.report(); r.Request != protocol.RequestNone || a.do.Op != lease.OpNone {
			t.Fatalf("with the mirror at %d: request %v, operation %v", a.engine.MirrorFlushed, r.Request, a.do.Op)
		}
		a.now = a.now.Add(200 * ms)
		a.witnessResponds(withSoleRight)
		a.observeEngine(func(e *lease.Observation) { e.MirrorFlushed += 20 })
	}
	if r := a.report(); r.Request != protocol.RequestArm {
		t.Errorf("request %v once the mirror has caught up, want to arm", r.Request)
	}
}

// TestMirrorIsJudgedByLateChecks: on an overloaded primary, each health check takes 5 s.
func TestMirrorIsJudgedByLateChecks(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*lease.Observation)
		checks int // until the exposure; 0: none
	}{
		"detached": {mirrorDetached, 3},
		"silent":   {func(e *lease.Observation) { e.Position++ }, 3},
		"live":     {func(e *lease.Observation) { e.MirrorFlushed, e.Position = e.Position+500, e.Position+1000 }, 0},
	} {
		a, checks := leasedPrimary(t), 0
		for n := 1; n <= 50 && checks == 0; n++ {
			a.engine.Began = a.now
			a.everySecond(5*time.Second, func(time.Duration) {
				a.witnessResponds()
				a.step(lease.ObservationFailed{Working: true})
			})
			c.change(&a.engine)
			if a.step(lease.EngineObserved{Engine: a.engine}); a.report().Request == protocol.RequestExpose {
				checks = n
			}
		}
		if checks != c.checks {
			t.Errorf("%s: exposes after %d checks, want %d", name, checks, c.checks)
		}
	}
}
