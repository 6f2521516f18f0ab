package health

import (
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

// replayLag measures a mirror's or a replica's lag in time, without comparing clocks. It notes when the primary was at
// each position that its agent reports. Once that position is replayed, the data are no older than that instant.
//
// Samples outlive a change of primary, or a delayed replica's lag would be unknown for as long as its delay. The zero
// value is ready. The loop owns it.
type replayLag struct {
	samples []primarySample // by ascending position
}

// primarySample is a position of the primary, with instants on this host's clock.
type primarySample struct {
	timeline, position uint64
	covers             lease.Instant // every commit before this instant is at or below the position
	received           lease.Instant // the primary had reached the position by this instant
}

// maxPrimarySamples bounds memory. A lag that spans more heartbeats than this is overstated by up to 1 %.
const maxPrimarySamples = 256

// addResponse records the primary's response to a request that was sent at sent. A host that does not accept writes
// may have been replaced, and an agent of an earlier release does not state the age of its position.
func (l *replayLag) addResponse(says lease.PartnerMessage, sent, now lease.Instant) {
	e := &says.Engine
	if !says.Serving || says.EngineAge <= 0 || says.EngineAge >= time.Duration(sent) || e.Timeline == 0 {
		return
	}
	s := primarySample{timeline: e.Timeline, position: e.Position, covers: sent.Add(-says.EngineAge), received: now}
	// An idle primary repeats its position, and a new one may lack the end of its predecessor's WAL.
	n := len(l.samples)
	for ; n > 0 && l.samples[n-1].position >= s.position; n-- {
		if old := l.samples[n-1]; old.position == s.position {
			s.received = old.received
		}
	}
	l.samples = append(l.samples[:n], s)
	if len(l.samples) > maxPrimarySamples {
		l.dropDensestSample()
	}
}

// dropDensestSample drops the sample whose neighbors are closest in time, which keeps the rest evenly spaced.
func (l *replayLag) dropDensestSample() {
	gap := func(n int) time.Duration { return l.samples[n+1].covers.Sub(l.samples[n-1].covers) }
	densest := 1
	for n := 2; n < len(l.samples)-1; n++ {
		if gap(n) < gap(densest) {
			densest = n
		}
	}
	l.samples = slices.Delete(l.samples, densest, densest+1)
}

// isReplayed reports whether the database has passed sample n, on its timeline or a later one. Only the samples tell
// which is later: MariaDB picks a random timeline at each start of the primary.
func (l *replayLag) isReplayed(n int, e *lease.Observation) bool {
	return n < len(l.samples) && e.Role == lease.RoleMirror && e.Replayed >= l.samples[n].position &&
		slices.ContainsFunc(l.samples[n:], func(s primarySample) bool { return s.timeline == e.Timeline })
}

// advanceReplay drops the samples that the database has passed, and returns an instant before which its readers see
// every commit; 0: unknown.
func (l *replayLag) advanceReplay(e *lease.Observation) lease.Instant {
	for l.isReplayed(1, e) {
		l.samples = l.samples[1:]
	}
	if !l.isReplayed(0, e) {
		return 0
	}
	return l.samples[0].covers
}

// findMissing returns an instant by which the primary had written something that the database lacks on disk; 0: none
// is known.
func (l *replayLag) findMissing(e *lease.Observation) lease.Instant {
	for _, s := range l.samples {
		if e.Timeline > 0 && s.position > e.Position {
			return s.received
		}
	}
	return 0
}

// RecordPrimary takes the response of a primary that accepts clients, to a request that was sent at sent.
func (m *Monitor) RecordPrimary(says lease.PartnerMessage, sent, now lease.Instant) {
	m.replay.addResponse(says, sent, now)
}

// ReplayedUntil returns an instant before which this host's readers see every commit; 0: unknown. The positions of a
// copy that may have diverged prove nothing.
func (m *Monitor) ReplayedUntil(f *lease.File, e *lease.Observation, following bool) lease.Instant {
	if !following && f.Followed != f.Epoch {
		return 0
	}
	return m.replay.advanceReplay(e)
}

// MeasureLag returns a replica's lag for its report. servedAt is when the primary last reported that it serves.
func (m *Monitor) MeasureLag(f *lease.File, e *lease.Observation, servedAt, now lease.Instant) protocol.ReplicaLag {
	age := func(t lease.Instant) time.Duration {
		if t == 0 {
			return 0
		}
		return max(1, now.Sub(t))
	}
	return protocol.ReplicaLag{
		Replayed: age(m.ReplayedUntil(f, e, e.Following)), Missing: age(m.replay.findMissing(e)), Contact: age(servedAt),
	}
}
