package samples

import (
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Store keeps the rounds of the last Count intervals. The zero value is empty. It is safe for concurrent use.
type Store struct {
	mu      sync.Mutex
	buckets [Count]Bucket       // the round in each slot of the rings; 0: none
	periods [Count]Bucket       // how many intervals each round stands for
	pairs   map[string]*history // by id
}

// history holds a pair's rings. They contain no pointers, so the garbage collector does not scan them.
type history struct {
	replicaLag             map[string]*ring // by host
	newest                 Bucket
	health                 [Count]uint8 // 0: the pair did not exist
	flushLag, replayLag    ring
	commitWait, commitRate ring
}

// ring holds one figure, which is never negative, by slot.
type ring [Count]float32

const absent = -1

func (r *ring) set(slot Bucket, value *float32) {
	r[slot] = absent
	if value != nil {
		r[slot] = *value
	}
}

func (r *ring) get(slot Bucket) *float32 {
	if r[slot] == absent {
		return nil
	}
	return new(r[slot])
}

// pairsPerInterval bounds the leader's work, whatever the size of the fleet: more pairs are sampled less often.
const pairsPerInterval = 2000

// IsDue reports whether the next round is due.
func (s *Store) IsDue(now Bucket) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	newest := slices.Max(s.buckets[:])
	return now < newest || now >= newest+s.periods[newest%Count]
}

// Add stores the next round, and forgets the pairs that are not in it.
func (s *Store) Add(round *witnessv1.SampleRound) {
	b := BucketAt(round.GetAt().AsTime())
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pairs == nil {
		s.pairs = map[string]*history{}
	}
	s.buckets[b%Count], s.periods[b%Count] = b, Bucket(1+(len(round.GetPairs())-1)/pairsPerInterval)
	for _, sample := range round.GetPairs() {
		if s.pairs[sample.GetPair()] == nil {
			s.pairs[sample.GetPair()] = &history{replicaLag: map[string]*ring{}}
		}
		s.pairs[sample.GetPair()].add(b, sample)
	}
	maps.DeleteFunc(s.pairs, func(_ string, h *history) bool { return h.newest != b })
}

func (h *history) add(b Bucket, s *witnessv1.PairSample) {
	slot := b % Count
	h.newest, h.health[slot] = b, uint8(s.GetHealth())
	h.flushLag.set(slot, s.FlushLag)
	h.replayLag.set(slot, s.ReplayLag)
	h.commitWait.set(slot, s.CommitWaitSeconds)
	h.commitRate.set(slot, s.CommitRate)
	for host, r := range h.replicaLag {
		r[slot] = absent
		if _, reported := s.GetReplicaLagSeconds()[host]; !reported && slices.Max(r[:]) == absent {
			delete(h.replicaLag, host)
		}
	}
	for host, lag := range s.GetReplicaLagSeconds() {
		if h.replicaLag[host] == nil {
			h.replicaLag[host] = (*ring)(slices.Repeat([]float32{absent}, Count))
		}
		h.replicaLag[host][slot] = lag
	}
}

func (h *history) sampleAt(id string, slot Bucket) *witnessv1.PairSample {
	s := &witnessv1.PairSample{
		Pair: id, Health: witnessv1.PairHealth(h.health[slot]),
		FlushLag: h.flushLag.get(slot), ReplayLag: h.replayLag.get(slot), CommitWaitSeconds: h.commitWait.get(slot),
		CommitRate: h.commitRate.get(slot),
	}
	for host, r := range h.replicaLag {
		if r[slot] != absent {
			setReplicaLag(s, host, r[slot])
		}
	}
	return s
}

// DropAfter forgets the rounds after now. They come from a clock that was ahead, and would hide all new ones.
func (s *Store) DropAfter(now Bucket) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for slot, b := range s.buckets {
		if b > now {
			s.buckets[slot] = 0
		}
	}
}

// Newest returns the interval of the latest round, or 0.
func (s *Store) Newest() Bucket {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Max(s.buckets[:])
}

// Pairs returns the ids of the pairs that have samples.
func (s *Store) Pairs() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.pairs))
}

// pageSamples is the number of samples at which List starts no further round. They take about 1 MB on the wire.
const pageSamples = 20_000

// List returns the first rounds after an interval, oldest first, with the samples of the given pairs.
func (s *Store) List(after Bucket, pairs []string) (rounds []*witnessv1.SampleRound) {
	s.mu.Lock()
	defer s.mu.Unlock()
	newest := slices.Max(s.buckets[:])
	for b := max(after, newest-Count) + 1; b <= newest && len(rounds)*len(pairs) < pageSamples; b++ {
		slot := b % Count
		if s.buckets[slot] != b {
			continue
		}
		period := time.Duration(s.periods[slot]) * Interval
		round := &witnessv1.SampleRound{At: timestamppb.New(b.Start()), Period: durationpb.New(period)}
		for _, id := range pairs {
			if h := s.pairs[id]; h != nil && h.health[slot] != 0 {
				round.Pairs = append(round.Pairs, h.sampleAt(id, slot))
			}
		}
		rounds = append(rounds, round)
	}
	return rounds
}
