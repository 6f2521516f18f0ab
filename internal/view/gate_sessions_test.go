package view_test

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestRebootNamesGateSessions(t *testing.T) {
	host := func(name string, sessions uint32) *witnessv1.HostState {
		return &witnessv1.HostState{Host: name, Fresh: true, Report: &witnessv1.PairReport{GateSessions: sessions}}
	}
	pairs := []*witnessv1.Pair{{
		Name: "sales", Hosts: []*witnessv1.HostState{host("db1", 9), host("db2", 3)},
		Replicas: []*witnessv1.ReplicaState{{Host: host("db3", 1)}, {Host: host("db4", 0)}},
	}}
	for _, risks := range [][]string{nil, {"a risk"}} {
		got := strings.Join(strings.Fields(view.View{}.Reboot([]string{"db2", "db3"}, pairs, risks)), " ")
		if want := ": 3 of pair sales on db2, 1 of pair sales on db3;"; !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
	if got := (view.View{}).Reboot([]string{"db4"}, pairs, nil); strings.Contains(got, "gate") {
		t.Errorf("a host without sessions: %q", got)
	}
}
