package console

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	// The charts show bucketCount intervals, and the highest sample of each.
	bucketInterval = 30 * time.Second
	bucketCount    = 120
	// sampleInterval is how often an idle console reads the pairs. With sampleTimeout it leaves no bucket empty.
	sampleInterval = 20 * time.Second
	sampleTimeout  = bucketInterval - sampleInterval
)

// bucket numbers the intervals since 1970, by the leader's clock.
type bucket int64

func bucketAt(t time.Time) bucket { return bucket(t.UnixMilli() / bucketInterval.Milliseconds()) }

func (b bucket) startTime() time.Time {
	return time.UnixMilli(int64(b) * bucketInterval.Milliseconds())
}

// series holds the last hour of one figure in a fixed size. The zero value is empty.
type series struct {
	newest bucket
	known  [bucketCount]bool // oldest first
	values [bucketCount]float32
}

// endingAt returns the hour that ends with a bucket. If the clock was set back, later samples are dropped.
func (s *series) endingAt(b bucket) series {
	moved := series{newest: b}
	from, to := min(max(b-s.newest, 0), bucketCount), min(max(s.newest-b, 0), bucketCount)
	copy(moved.known[to:], s.known[from:])
	copy(moved.values[to:], s.values[from:])
	return moved
}

func (s *series) addSample(b bucket, value float32) {
	if b != s.newest {
		*s = s.endingAt(b)
	}
	const last = bucketCount - 1
	s.known[last], s.values[last] = true, max(s.values[last], value)
}

// pairSamples holds the charts' data for one pair: 2.5 kB, and 0.6 kB for each replica.
type pairSamples struct {
	health              series
	flushLag, replayLag series            // in the engine's unit
	commitWait          series            // in nanoseconds
	replicaLag          map[string]series // by host, in nanoseconds beyond the configured delay
}

func (s *pairSamples) addPair(b bucket, e *entry) {
	s.health.addSample(b, float32(e.classifyHealth()))
	// A failover can begin and end between two samples.
	if age := b - bucketAt(e.GetCost().GetAt().AsTime()); age >= 0 && age < bucketCount {
		i := bucketCount - 1 - age
		s.health.known[i], s.health.values[i] = true, float32(healthDown)
	}
	if lag, known := view.FlushLag(e.Pair); known {
		s.flushLag.addSample(b, float32(lag))
	}
	if lag, known := view.ReplayLag(e.Pair); known {
		s.replayLag.addSample(b, float32(lag))
	}
	if wait, known := view.CommitWait(e.Pair); known {
		s.commitWait.addSample(b, float32(wait))
	}
	maps.DeleteFunc(s.replicaLag, func(host string, _ series) bool { return view.FindReplica(e.Pair, host) == nil })
	for _, c := range e.GetReplicas() {
		if c.GetHost().GetFresh() && c.GetLag() != nil {
			lag := s.replicaLag[view.ReplicaHost(c)]
			lag.addSample(b, float32(c.GetLag().AsDuration()-c.GetReplica().GetDelay().AsDuration()))
			s.replicaLag[view.ReplicaHost(c)] = lag
		}
	}
}

// recorder keeps the samples of all existing pairs. It is safe for concurrent use.
type recorder struct {
	mu    sync.Mutex
	pairs map[string]*pairSamples // by id
}

// addPairs samples all pairs, given by id, and forgets any others.
func (r *recorder) addPairs(pairs map[string]*entry, asOf *witnessv1.AsOf) {
	if asOf.GetStale() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.pairs, func(id string, _ *pairSamples) bool { return pairs[id] == nil })
	for id, e := range pairs {
		if r.pairs[id] == nil {
			r.pairs[id] = &pairSamples{replicaLag: map[string]series{}}
		}
		r.pairs[id].addPair(bucketAt(asOf.GetAt().AsTime()), e)
	}
}

// copySamples returns a pair's samples, which are empty if it has none.
func (r *recorder) copySamples(id string) *pairSamples {
	r.mu.Lock()
	defer r.mu.Unlock()
	var s pairSamples
	if kept := r.pairs[id]; kept != nil {
		s = *kept
		s.replicaLag = maps.Clone(kept.replicaLag)
	}
	return &s
}

// sampleIfIdle reads all pairs once, unless they are streamed for a browser. A failure leaves a gap in the charts.
func (c *Console) sampleIfIdle(ctx context.Context) {
	if !c.isIdle() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	stream, err := c.adminClient().WatchPairs(ctx, &witnessv1.WatchPairsRequest{})
	pairs := map[string]*entry{}
	for err == nil {
		var m *witnessv1.WatchPairsResponse
		m, err = stream.Recv()
		if applyUpdate(pairs, nil, m); m.GetComplete() {
			c.samples.addPairs(pairs, m.GetAsOf())
			return
		}
	}
}
