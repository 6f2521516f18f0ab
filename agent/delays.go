package agent

import (
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/timing"
)

// roundTrips measures the answered requests to the witness or to one partner. The loop owns it.
type roundTrips struct {
	peak timing.Peak[lease.Instant]
	// since is when the leader changed or the link was opened. Earlier requests have waited for the end of an outage,
	// not for the network.
	since lease.Instant
}

func (r *roundTrips) recordAnswer(sent, now lease.Instant) {
	if sent >= r.since {
		r.peak.Add(now, max(now.Sub(sent), time.Nanosecond)) // zero means no answer, and a clock may be coarse
	}
}

// readDelays returns the recent delays that concern an instance's pair.
func (a *Agent) readDelays(i *instance, now lease.Instant) (d timing.Delays) {
	var witness, partner, loop time.Duration
	d.Witness, witness = a.heartbeat.roundTrips.peak.Read(now)
	d.Stall, loop = a.stalls.Read(now)
	d.Stall = max(d.Stall, i.health.WorstSync(now)) // A change of timing or roles blocks the loop for a sync.
	if p := a.peers[i.state.File.Peer.Host]; p != nil {
		d.Partner, partner = p.roundTrips.peak.Read(now)
	}
	d.Measured = min(witness, partner, loop)
	return d
}
