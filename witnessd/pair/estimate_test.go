package pair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// reportLag sends the report of an asynchronous primary with the given replication lag.
func (l *leader) reportLag(lacks time.Duration) {
	l.sendReport("a", func(r *pair.Report) { r.Engine.Commits, r.Engine.Lacks = "alone", lacks })
}

// TestEstimate checks the estimated cost of losing the primary now. With the default profile, an armed pair is
// down for one lease plus half a second.
func TestEstimate(t *testing.T) {
	const none = 3500 * ms
	for _, test := range []struct {
		name         string
		to           func(l *leader)
		outage, loss time.Duration
		open         [2]string // part of the reason why they may be higher
	}{
		{"armed", func(*leader) {}, none, 0, [2]string{}},
		{"the mirror has much to apply", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.Engine.ServeIn = 40 * time.Second })
		}, 40500 * ms, 0, [2]string{}},
		{"the mirror catches up while the lease runs out", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.Engine.ServeIn = 2 * time.Second })
		}, none, 0, [2]string{}},
		{"the mirror's replay is paused", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.Engine.ServeIn, r.Engine.Warning = 2*time.Second, "replay is paused" })
		}, none + 2*time.Second, 0, [2]string{}},
		{"the engine cannot hold commits", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.Engine.LossBound = 7 * time.Second })
		}, none, 7 * time.Second, [2]string{}},
		{"the primary has stopped within a heartbeat, half a second ago", func(l *leader) {
			l.requestLease("a")
			l.at(time.Second)
			l.reportNoPromise("b")
			l.sendReport("a", func(r *pair.Report) { r.Serving = false })
		}, none - 500*ms, 0, [2]string{}},
		{"the mirror cannot be promoted", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.Engine.Promotable, r.Engine.NotPromotable = false, "it is a clone" })
		}, 0, 0, [2]string{"no failover: b cannot be promoted: it is a clone", "b cannot be promoted"}},
		{"exposed", func(l *leader) { l.applyCommand(pair.Expose{Host: "a"}); l.reportLag(time.Minute) },
			0, time.Minute, [2]string{"may lack acknowledged commits", "commits on a do not wait for b"}},
		{"exposed, and the agent knows only a part of it", func(l *leader) {
			l.applyCommand(pair.Expose{Host: "a"})
			l.sendReport("a", func(r *pair.Report) {
				r.Engine.Commits, r.Engine.Lacks, r.Engine.LacksMore = "alone", 9*time.Second, true
			})
		}, 0, 9 * time.Second, [2]string{"pair is exposed", "b had fallen behind before the agent of a started"}},
		{"exposed, and the agent reports no lag", func(l *leader) { l.applyCommand(pair.Expose{Host: "a"}); l.reportLag(0) },
			0, 0, [2]string{"pair is exposed", "a does not report the replication lag of b"}},
		{"paused, with a mirror that has everything", (*leader).pauseSynchronous, 0, 0, [2]string{"the pair is paused", ""}},
		{"paused, and the primary reports no position", func(l *leader) {
			l.applyCommand(pair.SetMode{Mode: pair.ModeManual})
			l.sendReport("a", func(r *pair.Report) { r.Engine.Commits = "held" })
		}, 0, 0, [2]string{"the pair is paused", "b is not known to have caught up"}},
		{"a break glass is undecided", func(l *leader) { l.sendReport("b", brokeGlass) },
			0, 0, [2]string{"break glass on b", "break glass on b"}},
		{"a new leader, and the primary is silent", func(l *leader) {
			l.applyCommand(pair.Expose{Host: "a"})
			l.startTerm()
			l.after(time.Second)
		}, time.Second, 0, [2]string{"pair is exposed", "a has not reported to this leader"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			test.to(l)
			got := pair.EstimateOf(l.r, l.w, l.now, pair.FailoverBlocker(l.r, l.w, l.now))
			for i, g := range []pair.DurationEstimate{got.Outage, got.Loss} {
				want := []time.Duration{test.outage, test.loss}[i]
				if g.AtLeast != want || !strings.Contains(g.Open, test.open[i]) || test.open[i] == "" && g.Open != "" {
					t.Errorf("%d: %v (%q), want %v (%q)", i, g.AtLeast, g.Open, want, test.open[i])
				}
			}
		})
	}
}

// TestLossNeedsAFreshReport checks that the loss is open once the report that it is based on is stale.
func TestLossNeedsAFreshReport(t *testing.T) {
	for _, test := range []struct {
		name      string
		to        func(l *leader)
		reporting pair.HostID
		loss      time.Duration
		open      string
	}{
		{"paused, primary unreachable", (*leader).pauseSynchronous, "b", 0, "a may have committed alone since its last report"},
		{"exposed, primary unreachable", func(l *leader) { l.applyCommand(pair.Expose{Host: "a"}); l.reportLag(time.Minute) },
			"b", time.Minute, "commits on a do not wait for b"},
		{"armed, mirror unreachable", func(*leader) {}, "a", 0, "b is not reporting"},
		{"armed, primary unreachable", func(*leader) {}, "b", 0, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			test.to(l)
			l.after(2 * time.Second)
			l.sendReport(test.reporting, atPosition)
			got := pair.EstimateOf(l.r, l.w, l.now.Add(2*time.Second), nil).Loss
			if want := (pair.DurationEstimate{AtLeast: test.loss, Open: test.open}); got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
	}
}

// TestHeldCommitsProveNoEarlierOnes promotes an exposed primary again, which holds commits from position 100 on.
func TestHeldCommitsProveNoEarlierOnes(t *testing.T) {
	l := formedLeader(t)
	for _, position := range []uint64{100, 200} {
		l.sendReport("a", func(r *pair.Report) {
			r.Engine.Commits, r.Engine.Position = "held", position
		})
	}
	for _, mirror := range []struct {
		timeline, position uint64
		following, zero    bool
	}{{0, 99, true, false}, {1, 100, true, false}, {0, 100, false, false}, {0, 100, true, true}} {
		l.sendReport("b", func(r *pair.Report) {
			r.Engine.Timeline, r.Engine.Position, r.Engine.Following = mirror.timeline, mirror.position, mirror.following
		})
		if got := pair.EstimateOf(l.r, l.w, l.now, nil).Loss; (got == pair.DurationEstimate{}) != mirror.zero {
			t.Errorf("mirror %+v: got %+v", mirror, got)
		}
	}
}

func TestLostReportsMayHideCommitsMadeAlone(t *testing.T) {
	l := formedLeader(t)
	for _, position := range []uint64{100, 200} {
		l.seq += 5
		l.sendReport("a", func(r *pair.Report) { r.Engine.Commits, r.Engine.Position = "held", position })
	}
	l.sendReport("b", func(r *pair.Report) { r.Engine.Position = 100 })
	if got := pair.EstimateOf(l.r, l.w, l.now, nil).Loss; got.Open != "b is not known to have caught up with a" {
		t.Errorf("got %+v", got)
	}
}

func TestLossIsUnknownWhileCommitsAreBeingReleased(t *testing.T) {
	for name, change := range map[string]func(*pair.Report){
		"disconnected mirror": func(r *pair.Report) { r.Engine.MirrorDetached = true },
		"stalled mirror":      func(r *pair.Report) { r.Request = protocol.RequestExpose },
	} {
		l := armedLeader(t)
		l.applyCommand(pair.Expose{Host: "a"})
		l.sendReport("b", atPosition)
		l.sendReport("a", atPosition, func(r *pair.Report) { r.Engine.Commits = "held" }, change)
		if got := pair.EstimateOf(l.r, l.w, l.now, nil).Loss; got.Open == "" {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestPausedPairKeepsItsLossBound(t *testing.T) {
	l := armedLeader(t)
	l.pauseSynchronous()
	l.sendReport("b", atPosition, func(r *pair.Report) { r.Engine.LossBound = 3 * time.Second })
	if got := pair.EstimateOf(l.r, l.w, l.now, nil).Loss; got != (pair.DurationEstimate{AtLeast: 3 * time.Second}) {
		t.Errorf("got %+v", got)
	}
}

// pauseSynchronous pauses the pair while commits still wait for the mirror.
func (l *leader) pauseSynchronous() {
	l.applyCommand(pair.SetMode{Mode: pair.ModeManual})
	l.sendReport("a", atPosition, func(r *pair.Report) { r.Engine.Commits = "held" })
	l.sendReport("b", atPosition)
}

func atPosition(r *pair.Report) { r.Engine.Position = 100 }

// TestCostOfForceWhilePaused checks that the loss is unknown if a synchronous standalone primary never stepped down.
func TestCostOfForceWhilePaused(t *testing.T) {
	l := armedLeader(t)
	l.pauseSynchronous()
	for d := time.Duration(0); d < time.Minute; d += 500 * ms {
		l.at(d)
		if d == 10*time.Second {
			l.mustSubmit(pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a"})
		}
		l.sendReport("b", func(r *pair.Report) { r.Promise, r.HearsPartner = 0, false })
	}
	if c := l.r.Cost; c == nil || c.Loss != 0 || !c.LossMore {
		t.Errorf("cost is %+v, want an unknown loss", c)
	}
}

func TestLeasesOfStoppedPrimaryAreNoService(t *testing.T) {
	l := formedLeader(t)
	l.sendReports("a", "b")
	stopped := func(r *pair.Report) { r.Serving = false }
	for range 40 {
		l.after(500 * ms)
		l.sendReport("a", stopped)
		l.sendReport("b", func(r *pair.Report) { r.Promise, r.HearsPartner = l.r.Policy.Lease, true })
	}
	l.mustSubmit(pair.ForcedFailoverRequest{AcceptLoss: true})
	l.sendReport("b", func(r *pair.Report) { r.Promise = 0 })
	l.sendReport("a", stopped, func(r *pair.Report) { r.Released = 1 })
	for range 3 {
		l.sendReport("b", func(r *pair.Report) { r.Promise = 0 })
	}
	if c := l.r.Cost; c == nil || c.Outage < 19*time.Second {
		t.Errorf("cost is %+v, want an outage of about 20s", c)
	}
}

// TestCost measures a failover whose new primary serves in time, and one whose procedure was given up before.
func TestCost(t *testing.T) {
	for _, test := range []struct {
		name   string
		serves time.Duration // from the loss
		rto    time.Duration
		missed bool
	}{
		{"in time", 6 * time.Second, 5 * time.Minute, false},
		{"too late for its target", 6 * time.Second, 5 * time.Second, true},
		{"after its procedure was given up", 7 * time.Minute, 5 * time.Minute, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			policy := l.r.Policy
			policy.RTO = test.rto
			l.mustSubmit(pair.CommandRequest{Body: pair.SetPolicy{Policy: policy}})
			l.sendReports("a", "b")
			l.requestLease("a")
			for d := time.Duration(0); d < test.serves; d += 500 * ms {
				l.at(d)
				l.sendReport("b", func(r *pair.Report) { r.Serving, r.Promise = false, max(0, 3*time.Second-d) })
				l.requestLease("b")
			}
			l.wantEpoch("b", 2)
			if l.r.Cost == nil || l.r.Cost.Served {
				t.Fatalf("before it serves its cost is %+v", l.r.Cost)
			}
			l.startTerm() // the cost is in the record, so the next leader completes it
			l.at(test.serves)
			l.sendReports("b")
			c := l.r.Cost
			if !c.Served || c.Outage != test.serves || c.OutageMore || c.Loss != 0 || c.To != "b" ||
				c.Kind != pair.KindFailover {
				t.Errorf("cost is %+v, want an outage of %v", c, test.serves)
			}
			var recordedFacts []pair.Fact
			for _, f := range l.facts {
				if f.Kind == pair.FactTargetMissed {
					recordedFacts = append(recordedFacts, f)
				}
			}
			if missed := len(recordedFacts) == 1; missed != test.missed || len(recordedFacts) > 1 {
				t.Errorf("recorded %v, want missed: %v", recordedFacts, test.missed)
			}
		})
	}
}

// TestCostOfForce checks that the lag that an unreachable primary last reported is only a lower bound of the loss.
func TestCostOfForce(t *testing.T) {
	l := armedLeader(t)
	l.applyCommand(pair.Expose{Host: "a"})
	l.sendReport("a", func(r *pair.Report) {
		r.Engine.Commits, r.Engine.Lacks, r.Engine.Timeline, r.Engine.Position = "alone", 6*time.Minute, 1, 5000
	})
	for d := time.Duration(0); d < time.Minute; d += 500 * ms {
		l.at(d)
		if d == 10*time.Second {
			l.mustSubmit(pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a"})
		}
		l.sendReport("b", func(r *pair.Report) {
			r.Engine.Timeline, r.Engine.Position, r.Promise, r.HearsPartner = 1, 2000, 0, false
		})
	}
	c := l.r.Cost
	if c == nil || !c.Served || c.Loss != 6*time.Minute || !c.LossMore || c.Log != 3000 || c.Outage < 10*time.Second {
		t.Fatalf("cost is %+v", c)
	}
	last := l.facts[len(l.facts)-1]
	if last.Kind != pair.FactTargetMissed || !strings.Contains(last.Cause, "the commits of more than 6m0s (3000 entries of log), "+
		"and the RPO is 5m0s") {
		t.Errorf("recorded %+v", last)
	}
}

// TestRisk checks that a target at risk is reported once per episode, after a delay.
func TestRisk(t *testing.T) {
	l := armedLeader(t)
	l.applyCommand(pair.Expose{Host: "a"})
	risks := func() (n int) {
		for _, f := range l.facts {
			if f.Kind == pair.FactTargetAtRisk {
				n++
			}
		}
		return n
	}
	// lag lets a primary be ahead of its mirror for some time.
	lag := func(lacks, lasts time.Duration) {
		for end := l.now.Add(lasts); l.now < end; l.after(time.Second) {
			l.sendReports("b")
			l.reportLag(lacks)
		}
	}
	for i, step := range []struct {
		lacks, lasts time.Duration
		want         int
	}{
		{5 * time.Minute, time.Hour, 0}, // just within
		{6 * time.Minute, 29 * time.Second, 0},
		{time.Second, time.Minute, 0},
		{6 * time.Minute, time.Hour, 1},
		{time.Second, 10 * time.Second, 1}, // too short to be over
		{6 * time.Minute, time.Hour, 1},
		{time.Second, time.Minute, 1},
		{6 * time.Minute, time.Minute, 2},
	} {
		if lag(step.lacks, step.lasts); risks() != step.want {
			t.Errorf("step %d: recorded %d times, want %d", i, risks(), step.want)
		}
	}
	l.mustSubmit(pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
	lag(time.Second, time.Minute)
	if lag(time.Hour, time.Hour); risks() != 2 {
		t.Error("an operator's pause is recorded as a risk")
	}
}
