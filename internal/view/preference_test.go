package view

import (
	"strings"
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestNoFailbackToReplica(t *testing.T) {
	host, window := "db3", "daily 02:00-04:00"
	p := &witnessv1.Pair{
		Primary: "db1", Mirror: "db2", Policy: &witnessv1.Policy{PreferredPrimary: &host, FailbackWindow: &window},
		Replicas: []*witnessv1.ReplicaState{{Replica: &witnessv1.Replica{Member: &witnessv1.Member{Host: host}}}},
	}
	if got := preferenceStatus(p).Text; !strings.Contains(got, "no failback while it is a replica") {
		t.Errorf("got %q", got)
	}
}
