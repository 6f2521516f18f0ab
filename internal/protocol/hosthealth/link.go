package hosthealth

import "time"

const (
	// minLoss is the share of lost segments from which a link is lossy. TCP keeps the losses of a full link below it.
	minLoss = 0.03
	// minLostSegments keeps a chance loss on a quiet link from counting.
	minLostSegments = 2
	// fullLinkRate, in bytes a second, is more than a lossy link carries in small messages, and less than a full one.
	fullLinkRate = 1e6
	// minQueueDelay is how much a full link's queue adds to the round-trip time.
	minQueueDelay = 10 * time.Millisecond
	// minBulkSegment is the mean size, in bytes, from which segments belong to a bulk transfer.
	minBulkSegment = 1000
)

// Traffic is what a host has sent on its replication connections during an interval. Each end sees the losses of its
// own direction, so the two hosts together cover both.
type Traffic struct {
	Segments, Bytes uint64
	Lost            uint64        // segments that were retransmitted, except those that arrived twice
	QueueDelay      time.Duration // the round-trip time above its minimum
}

// LinkTracker judges a replication link. The zero value knows nothing.
type LinkTracker struct{ lasting }

// Add takes the traffic of the next interval.
func (t *LinkTracker) Add(sent Traffic, elapsed time.Duration) {
	isBulk := sent.Bytes >= minBulkSegment*sent.Segments
	isFull := isBulk && (float64(sent.Bytes) >= fullLinkRate*elapsed.Seconds() || sent.QueueDelay >= minQueueDelay)
	loss := float64(sent.Lost) / float64(max(sent.Segments, 1))
	switch {
	case isFull, loss < minLoss/2:
		t.add(false, elapsed)
	case loss >= minLoss && sent.Lost >= minLostSegments:
		t.add(true, elapsed)
	}
}

// IsLossy reports whether the link loses packets steadily.
func (t *LinkTracker) IsLossy() bool { return t.present }
