package agent

import (
	"context"

	"github.com/witnessd/witnessd/agent/hold"
)

// reviewRelease keeps the instance's released file up to date after a step. The file is written before the witness
// learns that the database was handed back, so it exists when "pair remove" returns. It is removed when a pair claims
// the database again.
func (i *instance) reviewRelease(ctx context.Context, ev hold.Event, now hold.Instant) {
	switch ev.(type) {
	case hold.EngineDone, hold.WitnessResponse:
		if i.state.File.Epoch > 0 { // A pair that is still forming has not touched the database.
			i.setReleased(ctx, i.state.Report(now).Unmanaged)
		}
	}
}

func (i *instance) setReleased(ctx context.Context, released bool) {
	var err error
	switch {
	case released == i.released:
		return
	case released:
		err = i.releasedFile.Write(i.state.File.Name)
	default:
		err = i.releasedFile.Remove()
	}
	if err != nil {
		i.log.WarnContext(ctx, "could not record whether the database has left its pair", "error", err)
		return
	}
	i.released = released
}
