package operations

import (
	"context"
	"log/slog"
	"time"

	"github.com/witnessd/witnessd/agent/drill"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/agent/state"
)

// maxDrillSilence caps the outage that the witness can request.
const maxDrillSilence = 15 * time.Minute

// drillParticipant is one instance's part in drills: the test writer and the simulated outage. The loop owns it,
// except that Part is safe for concurrent use.
type drillParticipant struct {
	*drill.Part
	host        string
	engine      engine.Engine
	log         *slog.Logger
	silenceFile state.SilenceFile
	silence     state.Silence // the latest that a drill has requested
}

// ApplyDrill carries out the drill order in the witness's answer to a heartbeat that was sent at sent.
func (r *Runner) ApplyDrill(ctx context.Context, p link.PairAnswer, sent, now lease.Instant) {
	d := &r.drill
	// A delayed answer may belong to a drill that has finished.
	if p.Drill.Task == drill.Fall && now.Sub(sent) < p.Message.Timing.Lease {
		d.beginSilence(ctx, p.Drill, now)
	}
	peer := p.Message.Peer
	d.SetOrder(p.Drill, map[string]string{d.host: d.engine.Address(), peer.Host: peer.ServiceAddress})
}

// beginSilence simulates the loss of this host: no messages about the pair are exchanged with the witness or the
// partner. Other pairs are unaffected. The database is not touched; it is fenced when its lease expires.
func (d *drillParticipant) beginSilence(ctx context.Context, o drill.Order, now lease.Instant) {
	if d.silence.Drill == o.Drill {
		return // only once per drill
	}
	s := state.Silence{Drill: o.Drill, Until: now.Add(min(o.Silence, maxDrillSilence))}
	if err := d.silenceFile.Write(s); err != nil {
		d.log.WarnContext(ctx, "cannot take part in the drill", "drill", o.Drill, "error", err)
		return
	}
	d.silence = s
	d.log.WarnContext(ctx, "a drill simulates the loss of this host: the pair is not reported until the drill ends",
		"drill", o.Drill, "for", o.Silence)
}

// IsSilent reports whether a drill is simulating the loss of this host.
func (r *Runner) IsSilent(now lease.Instant) bool { return now < r.drill.silence.Until }
