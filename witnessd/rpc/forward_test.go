package rpc

import (
	"testing"
)

func TestNeedsLeader(t *testing.T) {
	for method, want := range map[string]struct{ leader, reads bool }{
		"/witness.v1.AdminService/GetPair":        {true, true},
		"/witness.v1.AdminService/Switchover":     {true, false},
		"/witness.v1.AdminService/SetPolicy":      {true, false},
		"/witness.v1.AdminService/WatchPairs":     {true, true},
		"/witness.v1.AdminService/WatchEvents":    {false, true},
		"/witness.v1.WitnessService/GetStatus":    {true, true},
		"/witness.v1.WitnessService/Snapshot":     {true, true},
		"/witness.v1.WitnessService/AddNode":      {true, false},
		"/witness.v1.AgentService/Session":        {false, false},
		"/witness.v1.RelayService/Relay":          {false, false},
		"/grpc.health.v1.Health/Check":            {false, false},
		"/witness.v1.AdminServiceOfAnother/Pause": {false, false},
	} {
		if got := needsLeader(method, nil); got != want.leader {
			t.Errorf("forLeader(%s) = %v", method, got)
		}
		if got := isReadOnly(method); got != want.reads {
			t.Errorf("reads(%s) = %v", method, got)
		}
	}
}
