// Package samples measures the state and lag of pairs, and keeps the last hour in a fixed amount of memory for each.
//
// Samples are for display only. They are in neither the Raft log nor a file, and no decision depends on them.
package samples

import (
	"time"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	// Interval is the shortest time between two samples of a pair.
	Interval = 10 * time.Second
	// Count is how many intervals are kept.
	Count = 360
)

// Bucket numbers the intervals since 1970, by the leader's clock.
type Bucket int64

// BucketAt returns the interval that contains t.
func BucketAt(t time.Time) Bucket { return Bucket(max(t.UnixMilli(), 0) / Interval.Milliseconds()) }

// Start returns the time at which the interval begins.
func (b Bucket) Start() time.Time { return time.UnixMilli(int64(b) * Interval.Milliseconds()) }

// Measure returns a sample of a pair from the leader's current view, which must have its AsOf set.
func Measure(p *witnessv1.Pair) *witnessv1.PairSample {
	s := &witnessv1.PairSample{Pair: p.GetId(), Health: Classify(p, view.StateOf(p).Level)}
	if lag, known := view.MirrorLag(p); known {
		s.FlushLag = new(float32(lag))
	}
	if lag, known := view.ReplayLag(p); known {
		s.ReplayLag = new(float32(lag))
	}
	if wait, known := view.CommitWait(p); known {
		s.CommitWaitSeconds = new(float32(wait.Seconds()))
	}
	if rate, known := view.CommitRate(p); known {
		s.CommitRate = &rate
	}
	for _, c := range p.GetReplicas() {
		if c.GetHost().GetFresh() && c.GetLag() != nil {
			lag := max(0, c.GetLag().AsDuration()-c.GetReplica().GetDelay().AsDuration())
			setReplicaLag(s, view.ReplicaHost(c), float32(lag.Seconds()))
		}
	}
	return s
}

func setReplicaLag(s *witnessv1.PairSample, host string, seconds float32) {
	if s.ReplicaLagSeconds == nil {
		s.ReplicaLagSeconds = map[string]float32{}
	}
	s.ReplicaLagSeconds[host] = seconds
}

// Classify returns the health of a pair whose state has the given level.
func Classify(p *witnessv1.Pair, level view.Level) witnessv1.PairHealth {
	switch protected := view.Protected(p); {
	case level <= view.Outage:
		return witnessv1.PairHealth_PAIR_HEALTH_DOWN
	case level == view.Problem, level != view.Fine && !protected:
		return witnessv1.PairHealth_PAIR_HEALTH_UNPROTECTED
	case level != view.Fine:
		return witnessv1.PairHealth_PAIR_HEALTH_WARNED
	case !protected:
		return witnessv1.PairHealth_PAIR_HEALTH_WATCHED
	default:
		return witnessv1.PairHealth_PAIR_HEALTH_GOOD
	}
}
