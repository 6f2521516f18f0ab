package wire

import (
	"testing"

	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestValuesMatchTheSchema(t *testing.T) {
	for want, v := range map[string]hosthealth.Verdict{
		"HEALTH_STATE_WORKING DISK_CONDITION_WELL":       {State: hosthealth.Working, Disk: hosthealth.DiskWell},
		"HEALTH_STATE_OVERLOADED DISK_CONDITION_SUSPECT": {State: hosthealth.Overloaded, Disk: hosthealth.DiskSuspect},
		"HEALTH_STATE_SICK DISK_CONDITION_SLOW":          {State: hosthealth.Sick, Disk: hosthealth.DiskSlow},
		"HEALTH_STATE_HUNG DISK_CONDITION_HUNG":          {State: hosthealth.Hung, Disk: hosthealth.DiskHung},
	} {
		m := FromVerdict(v)
		if got := m.GetState().String() + " " + m.GetDisk().String(); got != want || ToVerdict(m) != v {
			t.Errorf("%+v is sent as %s and read as %+v, want %s", v, got, ToVerdict(m), want)
		}
	}
}

func TestUnknownValuesClaimNothing(t *testing.T) {
	for _, m := range []*witnessv1.HostHealth{nil, {State: 257, Disk: 9}, {State: -1, Disk: -1}} {
		if v := ToVerdict(m); v != (hosthealth.Verdict{}) {
			t.Errorf("%v is read as %+v", m, v)
		}
	}
}
