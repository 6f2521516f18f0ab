package whole

import (
	"slices"
	"sync"
	"time"
)

// commitChecker records one pair's acknowledged commits and checks the two main guarantees: G1, never two
// writable hosts, and G2, no acknowledged commit missing on a new primary. It checks at every acknowledgement and
// promotion, under the lock that all databases share.
type commitChecker struct {
	w      *world
	pair   string
	copies []*database
	next   uint64
	acks   []ack
	// drilled are the rows of a drill's writer, by commit; nil: there is no table.
	drilled map[uint64]int64
}

type ack struct {
	id   uint64
	host string
	at   time.Duration
}

// checkSingleWriter checks G1. Called with world.mu held.
func (b *commitChecker) checkSingleWriter(d *database, what string) {
	for _, other := range b.copies {
		if other != d && other.isOpen() {
			b.w.reportViolation("G1: pair %s: %s %s while %s is open too", b.pair, d.name, what, other.name)
		}
	}
}

// recordAck is called for every acknowledged commit. Called with world.mu held.
func (b *commitChecker) recordAck(d *database, id uint64) {
	b.checkSingleWriter(d, "acknowledges a commit")
	b.acks = append(b.acks, ack{id: id, host: d.name, at: b.w.now()})
}

// checkOpening is called when a host starts accepting writes. Called with world.mu held.
func (b *commitChecker) checkOpening(d *database) {
	b.checkSingleWriter(d, "opens")
	missing := 0
	for _, a := range b.acks {
		if _, has := slices.BinarySearch(d.log, a.id); !has {
			missing++
		}
	}
	if missing > 0 {
		b.w.reportViolation("G2: pair %s: %s opens without %d acknowledged commits", b.pair, d.name, missing)
	}
}

// checkDiscarded checks that the commits which a mirror discards were never acknowledged. Called with world.mu held.
func (b *commitChecker) checkDiscarded(d *database, ids []uint64) {
	for _, a := range b.acks {
		if _, was := slices.BinarySearch(ids, a.id); was {
			b.w.reportViolation("G2: pair %s: %s drops commit %d, which %s acknowledged", b.pair, d.name, a.id, a.host)
		}
	}
}

// longestGap returns the longest time without an acknowledgement in an interval.
func (b *commitChecker) longestGap(from, to time.Duration) time.Duration {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	last, longest := from, time.Duration(0)
	i, _ := slices.BinarySearchFunc(b.acks, from, func(a ack, at time.Duration) int { return int(a.at - at) })
	for _, a := range b.acks[i:] {
		if a.at > to {
			break
		}
		longest, last = max(longest, a.at-last), a.at
	}
	return max(longest, to-last)
}

// startClients writes sequentially to every host of the pair, without knowing which is primary.
func (b *commitChecker) startClients(pace time.Duration, running *sync.WaitGroup, stop <-chan struct{}) {
	for _, d := range b.copies {
		d.startClient(pace, running, stop)
	}
}

func (d *database) startClient(pace time.Duration, running *sync.WaitGroup, stop <-chan struct{}) {
	running.Go(func() {
		ticker := time.NewTicker(pace)
		defer ticker.Stop()
		for {
			select {
			case <-stop:
				return
			case <-ticker.C:
				d.write()
			}
		}
	})
}
