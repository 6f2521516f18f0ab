package wire

import (
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// This file converts the verdict on a host to and from its message, for both agent and witness.

// FromVerdict encodes a verdict. The zero value becomes nil.
func FromVerdict(v hosthealth.Verdict) *witnessv1.HostHealth {
	if v == (hosthealth.Verdict{}) {
		return nil
	}
	return &witnessv1.HostHealth{State: witnessv1.HealthState(v.State), Disk: witnessv1.DiskCondition(v.Disk)}
}

// ToVerdict decodes a verdict. A value of a later release becomes unknown, so it is neither well nor sick.
func ToVerdict(m *witnessv1.HostHealth) (v hosthealth.Verdict) {
	if _, known := witnessv1.HealthState_name[int32(m.GetState())]; known {
		v.State = hosthealth.State(m.GetState())
	}
	if _, known := witnessv1.DiskCondition_name[int32(m.GetDisk())]; known {
		v.Disk = hosthealth.Disk(m.GetDisk())
	}
	return v
}
