package planner

import (
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestUpdateIsPendingRestart(t *testing.T) {
	for _, c := range []struct {
		engine, code string
		want         bool
	}{{"mariadb", "restart_pending", true}, {"mariadb", "check_failed", false}, {"sqlserver-ag", "restart_pending", false}} {
		var p leader.PairSnapshot
		p.Record.Members[0].Host, p.Record.Members[1] = "a", pair.Member{Host: "b", Engine: c.engine}
		p.Watch.Seen[1] = pair.LastReport{Heard: true, Report: pair.Report{Host: "b", Shown: &witnessv1.PairReport{
			Engine: &witnessv1.EngineState{Warnings: []*witnessv1.Warning{{Code: c.code}}},
		}}}
		ids, bad := Selector{Patterns: []string{"*"}, RestartPending: true}.selectPairs([]leader.PairSnapshot{p})
		if (len(ids) > 0) != c.want {
			t.Errorf("%+v: selected %d pairs (%v)", c, len(ids), bad)
		}
	}
}
