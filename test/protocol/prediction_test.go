package protocol

import (
	"cmp"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestPredictions puts pairs into random states, predicts the effect of losing hosts, the leader or the whole
// witness, injects that loss, and compares the prediction with the outcome.
func TestPredictions(t *testing.T) { checkPredictions(t, max(1, *seeds/5), newSchedule) }

func checkPredictions(t *testing.T, many int, draw func(seed uint64, traced bool) *schedule) {
	t.Helper()
	var predicted [pair.FateServes + 1]atomic.Int64
	failOnViolation(t, playAll(t, many, func(seed uint64, trace bool) Outcome {
		s := draw(seed, trace)
		return s.outcomeOf(seed, func() {
			for _, p := range s.predictAndLose(rand.New(rand.NewPCG(seed, 3))) {
				predicted[p.Fate].Add(1)
			}
		})
	}), func(Outcome) string { return "" })
	down, unknown, moves, serves := predicted[pair.FateDown].Load(), predicted[pair.FateUnknown].Load(),
		predicted[pair.FateMoves].Load(), predicted[pair.FateServes].Load()
	t.Logf("predicted: %d down, %d move, %d keep serving, %d unknown", down, moves, serves, unknown)
	if known := down + moves + serves; *seed == 0 && (min(down, moves, serves) == 0 || unknown > known/3) {
		t.Error("too little was predicted")
	}
}

// playPartOfPlan leaves the pairs in a random state, with working links and nodes. Hosts that are lost stay so.
func (s *schedule) playPartOfPlan(r *rand.Rand) {
	s.chance = chance{rhythm: s.rhythm, ticks: s.ticks, turns: s.turns}
	s.startAll()
	s.runUntil(20*time.Second, s.isSettled)
	s.addReplicas()
	s.backUp()
	for _, f := range s.plan[:r.IntN(len(s.plan))] {
		s.logf("*** %s", f.what)
		f.do(s)
		s.done++
		s.run(f.wait)
	}
	s.endTransientFaults()
	for _, a := range s.agents {
		a.thaw()
	}
	s.run(7*time.Second + s.reportInterval + randomMillis(r, 0, 20_000)) // three heartbeats of any profile, and a new leader
}

// predictAndLose plays a part of the plan, predicts what a loss would do, and lets it happen.
func (s *schedule) predictAndLose(r *rand.Rand) []pair.Prediction {
	s.playPartOfPlan(r)
	loss, at := s.anyLoss(r), s.now
	predicted, before := make([]pair.Prediction, len(s.pairs)), make([]pair.Record, len(s.pairs))
	for i, w := range s.pairs {
		before[i], predicted[i] = w.record, pair.Predict(w.record, w.leader.watch, w.leader.instant(), loss)
		w.logf("%s; lost: %+v; predicted: %+v", w.summary(), loss, predicted[i])
	}
	s.applyLoss(loss)
	s.run(time.Minute)
	for i, w := range s.pairs {
		w.checkPrediction(before[i], predicted[i], at)
	}
	return predicted
}

// anyLoss draws hosts, the leader, the whole witness, or several of these.
func (s *schedule) anyLoss(r *rand.Rand) pair.Lost {
	l := pair.Lost{Hosts: map[pair.HostID]bool{}, Leader: r.IntN(4) == 0, Witness: r.IntN(4) == 0}
	for _, a := range s.agents {
		l.Hosts[pair.HostID(a.name)] = r.IntN(3) == 0
	}
	return l
}

func (s *schedule) applyLoss(l pair.Lost) {
	for _, a := range s.agents {
		if l.Hosts[pair.HostID(a.name)] {
			a.powerOff()
		}
	}
	switch {
	case l.Witness:
		s.loseWitness()
	case l.Leader:
		s.electLeader(randomMillis(s.r, 250, 700))
	}
}

// checkPrediction compares a prediction with the host that ended up serving, and with the time that took.
func (w *world) checkPrediction(r pair.Record, predicted pair.Prediction, at time.Duration) {
	want := ""
	switch predicted.Fate {
	case pair.FateServes:
		want = string(r.Primary)
	case pair.FateMoves:
		want = string(cmp.Or(predicted.To, r.Mirror))
		if c, _ := r.Replicas.Find(w.record.Primary); predicted.To != "" && c.Spare {
			want = string(c.Host) // which spare has the most is known only after the loss
		}
	case pair.FateDown:
		if predicted.Reason == pair.ReasonStrict && w.record.Members != r.Members {
			return // a spare has ended the wait, as the prediction says
		}
	case pair.FateUnknown:
		return
	}
	for _, h := range w.parts {
		if serves := w.firstAck(h.name, w.now-2*time.Second) >= 0; serves != (h.name == want) {
			w.violate("predicted: %+v; %s serves: %t", predicted, h.name, serves)
			return
		}
	}
	if took := w.firstAck(want, at) - at; predicted.Fate == pair.FateMoves && (took-predicted.Outage).Abs() > r.Policy.Lease {
		w.violate("predicted: %+v; it took %v, and a lease is %v", predicted, took, r.Policy.Lease)
	}
}
