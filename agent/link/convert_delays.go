package link

import (
	"math"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/timing"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func encodeDelays(d timing.Delays) *witnessv1.Delays {
	return &witnessv1.Delays{
		WitnessMs: encodeMilliseconds(d.Witness), PartnerMs: encodeMilliseconds(d.Partner),
		StallMs: encodeMilliseconds(d.Stall), MeasuredMs: encodeMilliseconds(d.Measured),
	}
}

// encodeMilliseconds rounds up, because zero means that nothing was measured.
func encodeMilliseconds(d time.Duration) uint32 {
	return uint32(min(max((d+time.Millisecond-1).Milliseconds(), 0), math.MaxUint32))
}
