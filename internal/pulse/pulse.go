// Package pulse extracts the fields of an agent's report that change with every heartbeat. If nothing else
// changed, the agent sends only these, and the witness merges them into the last full report.
package pulse

import (
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Extract returns a report's pulse.
func Extract(r *witnessv1.PairReport) *witnessv1.Pulse {
	return &witnessv1.Pulse{
		Promise: int64(r.GetPromise().AsDuration()), ServesFor: int64(r.GetServesFor().AsDuration()),
		Position: r.GetEngine().GetPosition(), MirrorFlushed: r.GetEngine().GetMirrorFlushed(),
		Replayed: r.GetEngine().GetReplayed(),
	}
}

// Merge returns a copy of r with the fields of p.
func Merge(r *witnessv1.PairReport, p *witnessv1.Pulse) *witnessv1.PairReport {
	r = proto.CloneOf(r)
	Apply(r, p)
	return r
}

// Apply replaces a report's pulse fields in place.
func Apply(r *witnessv1.PairReport, p *witnessv1.Pulse) {
	r.Promise, r.ServesFor = toDuration(p.GetPromise()), toDuration(p.GetServesFor())
	if e := r.GetEngine(); e != nil {
		e.Position = p.GetPosition()
		e.MirrorFlushed = p.GetMirrorFlushed()
		e.Replayed = p.GetReplayed()
	}
}

// toDuration omits a zero duration, as agents do.
func toDuration(ns int64) *durationpb.Duration {
	if ns == 0 {
		return nil
	}
	return durationpb.New(time.Duration(ns))
}
