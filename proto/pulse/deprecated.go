// Package pulse forwards to internal/pulse.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package pulse

import (
	"github.com/witnessd/witnessd/internal/pulse"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Of calls [pulse.Extract].
func Of(r *witnessv1.PairReport) *witnessv1.Pulse { return pulse.Extract(r) }

// Put calls [pulse.Apply].
func Put(r *witnessv1.PairReport, p *witnessv1.Pulse) { pulse.Apply(r, p) }

// With calls [pulse.Merge].
func With(r *witnessv1.PairReport, p *witnessv1.Pulse) *witnessv1.PairReport {
	return pulse.Merge(r, p)
}
