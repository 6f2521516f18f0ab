package pair

import (
	"fmt"

	"github.com/witnessd/witnessd/internal/protocol"
)

// A planned handover begins with a checkpoint, which takes as long as the primary's dirty buffers require. Users see
// a step of its own, but the record stays at StepRelease: the primary's reports tell each leader of the checkpoint, and
// nodes and agents of earlier releases need to know nothing. Only a timeout depends on these reports, and no lease.

// checkpointStep is the step's name in an [Activity].
const checkpointStep = "checkpoint"

// checkpointClock keeps the time of a checkpoint out of the release timeout.
type checkpointClock struct {
	progress          protocol.TaskCheckpoint // as last reported
	began, advancedAt Instant
	// releaseSince is when the release timeout began to count; 0: no checkpoint has ended.
	releaseSince Instant
}

// track records the primary's latest report. The release timeout counts from the end of the first checkpoint. Later
// ones only suspend it, or a primary that keeps retrying its handover would never time out.
func (c *checkpointClock) track(p protocol.TaskCheckpoint, now Instant) {
	starts := p.IsRunning() && !c.progress.IsRunning()
	ends := !p.IsRunning() && c.progress.IsRunning()
	switch {
	case starts:
		c.began = now
	case ends && c.releaseSince == 0:
		c.releaseSince = now
	case ends:
		c.releaseSince = c.releaseSince.Add(now.Sub(c.began))
	}
	if p.Advances != c.progress.Advances {
		c.advancedAt = now
	}
	c.progress = p
}

// waitsForCheckpoints reports whether the procedure is at a planned handover. A forced failover does not wait.
func (p *Procedure) waitsForCheckpoints() bool {
	return p != nil && p.Step == StepRelease && (p.Kind == KindSwitchover || p.Kind == KindRestart)
}

// isCheckpointing reports whether the running procedure waits for the checkpoint of a primary that accepts writes.
func (w *Watch) isCheckpointing(r *Record, now Instant) bool {
	primary := w.Host(r, r.Primary, now)
	return r.Procedure.waitsForCheckpoints() && primary.Serves() && primary.Current().Checkpoint.IsRunning()
}

// mayCancelCheckpoint reports whether ending the procedure would leave the primary running. If the checkpoint has just
// ended, the result is the same as after a timeout.
func (w *Watch) mayCancelCheckpoint(r *Record, now Instant) bool {
	return w.isCheckpointing(r, now) && !w.Host(r, r.Primary, now).Current().ShuttingDown
}

// describeCheckpoint changes the procedure's activity while the primary writes its checkpoint.
func (w *Watch) describeCheckpoint(r *Record, activities []Activity, now Instant) {
	if !w.isCheckpointing(r, now) {
		return
	}
	a := &activities[0]
	a.Step, a.Cancelable = checkpointStep, a.Cancelable || w.mayCancelCheckpoint(r, now)
	a.WaitsFor = fmt.Sprintf("%s writes its dirty buffers, and accepts writes meanwhile: %s", r.Primary,
		w.lastKnown(*r, r.Primary).Report.Checkpoint.Detail)
}
