package view

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// TestTargets checks the RTO and RPO lines for each kind of estimate.
func TestTargets(t *testing.T) {
	long, short := durationpb.New(7*time.Minute), durationpb.New(4*time.Second)
	for _, test := range []struct {
		estimate *witnessv1.Estimate
		rto, rpo string
	}{
		{nil, "unknown (target 5m)", "unknown (alert threshold 5m)"},
		{&witnessv1.Estimate{Outage: short}, "a failover now would take about 4.0s (target 5m)",
			"zero: no acknowledged commit would be lost (alert threshold 5m)"},
		{&witnessv1.Estimate{Outage: long, Loss: long},
			"a failover now would take about 7m; BEYOND THE TARGET (target 5m)",
			"a failover now would lose the commits of about 7m; BEYOND THE TARGET (alert threshold 5m)"},
		{&witnessv1.Estimate{OutageOpen: "why", LossOpen: "why"}, "cannot be estimated: why (target 5m)",
			"cannot be estimated: why (alert threshold 5m)"},
		{&witnessv1.Estimate{Outage: short, OutageOpen: "why", Loss: long, LossOpen: "why"}, "at least 4.0s now: why (target 5m)",
			"at least 7m now: why; BEYOND THE TARGET (alert threshold 5m)"},
	} {
		p := nodetest.ServedPair("sales", func(p *witnessv1.Pair) { p.Estimate = test.estimate })
		if rtoText(p) != test.rto || rpoText(p) != test.rpo {
			t.Errorf("%v: got\n%s\n%s\nwant\n%s\n%s", test.estimate, rtoText(p), rpoText(p), test.rto, test.rpo)
		}
	}
}

// TestLost checks how a forced failover's data loss is shown, including unknown amounts.
func TestLost(t *testing.T) {
	for want, c := range map[string]*witnessv1.Cost{
		"nothing lost":                                {Procedure: "p-1"},
		"no logged commit":                            {}, // an outage without a failover
		"no logged commit lost":                       {LossMore: true, OnlyUnlogged: new(true), Discarded: new("tables")},
		"an unknown number of commits lost":           {LossMore: true},
		"at most 40s of commits lost":                 {Loss: durationpb.New(40 * time.Second)},
		"more than 40s of commits lost (at least 5 k": {Loss: durationpb.New(40 * time.Second), LossMore: true, Log: 5000},
	} {
		p := &witnessv1.Pair{Cost: c, Primary: "db1", Members: []*witnessv1.Member{{Host: "db1", Engine: enginePostgres}}}
		if got := lossText(p); !strings.HasPrefix(strings.ReplaceAll(got, "4.9 k", "5 k"), want) {
			t.Errorf("%v: got %q, want %q", c, got, want)
		}
	}
}

func TestStepWithoutLimitNamesTheWaitForAHost(t *testing.T) {
	p := nodetest.ServedPair("sales", func(p *witnessv1.Pair) { p.Procedure = &witnessv1.Procedure{} })
	if got := (View{}).runningProcedureText(p); !strings.Contains(got, "1m for a lost host") {
		t.Errorf("got %q", got)
	}
}
