package view

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestPlannedExposure(t *testing.T) {
	now := time.Unix(1e9, 0)
	const drained = "db2 is drained (ann: kernel): commits do not wait for it; no failover until host undrain"
	for _, c := range []struct {
		change func(p *witnessv1.Pair)
		want   string
	}{
		{func(*witnessv1.Pair) {}, drained + ", or for another 47 min"},
		{func(p *witnessv1.Pair) { p.Drained[0].CommitsReleasedUntil = nil }, drained},
		{func(p *witnessv1.Pair) { p.Hosts[1].Report.Engine.Following = false },
			drained + ", or for another 47 min; db2 is not replicating"},
		{func(p *witnessv1.Pair) { p.Drained = nil }, ""},
		{func(p *witnessv1.Pair) { p.Drained, p.Hosts[1].Report.ShuttingDown = nil, true },
			"db2 is shutting down: commits do not wait for it; no failover until it is back"},
		{func(p *witnessv1.Pair) { p.Hosts[0].Report.MirrorOptional = false }, ""},
		{func(p *witnessv1.Pair) { p.Hosts[0].Fresh = false }, ""},
	} {
		p := &witnessv1.Pair{
			Primary: "db1", Mirror: "db2", AsOf: &witnessv1.AsOf{At: timestamppb.New(now)},
			Hosts: []*witnessv1.HostState{
				{Host: "db1", Fresh: true, Report: &witnessv1.PairReport{MirrorOptional: true}},
				{Host: "db2", Fresh: true, Report: &witnessv1.PairReport{Engine: &witnessv1.EngineState{Following: true}}},
			},
			Drained: []*witnessv1.HostDrain{
				{Host: "db2", By: "ann", Reason: "kernel", CommitsReleasedUntil: timestamppb.New(now.Add(47 * time.Minute))},
			},
		}
		c.change(p)
		if got := plannedExposure(p); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
