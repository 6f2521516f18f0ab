package agent

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/drill"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/agent/memory"
)

// maxDrillSilence caps the outage that the witness can request.
const longestSilence = 15 * time.Minute

// applyOrder carries out the drill order in the witness's answer. self and address identify this host's database.
func (i *instance) rehearse(ctx context.Context, p link.PairAnswer, sent, now hold.Instant) {
	// A delayed answer may belong to a drill that has finished.
	if p.Drill.Task == drill.Fall && now.Sub(sent) < p.Says.Timing.Lease {
		i.fallSilent(ctx, p.Drill, now)
	}
	peer := p.Says.Peer
	i.drill.Take(p.Drill, map[string]string{i.state.Self: i.engine.Address(), peer.Host: peer.ServiceAddress})
}

// beginSilence simulates the loss of this host: no messages about the pair are exchanged with the witness or the
// partner. Other pairs are unaffected. The database is not touched; it is fenced when its lease expires.
func (i *instance) fallSilent(ctx context.Context, o drill.Order, now hold.Instant) {
	if i.silence.Drill == o.Drill {
		return // only once per drill
	}
	s := memory.Silence{Drill: o.Drill, Until: now.Add(min(o.Silence, longestSilence))}
	if err := i.silenceFile.Write(s); err != nil {
		i.log.WarnContext(ctx, "cannot take part in the drill", "drill", o.Drill, "error", err)
		return
	}
	i.silence = s
	i.log.WarnContext(ctx, "a drill simulates the loss of this host: the pair is not reported until the drill ends",
		"drill", o.Drill, "for", o.Silence)
}

// isSilent reports whether a drill is simulating the loss of this host.
func (i *instance) silent(now hold.Instant) bool { return now < i.silence.Until }
