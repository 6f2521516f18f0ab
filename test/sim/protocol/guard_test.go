package protocol

import (
	"testing"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestFenceTime: the witness and the hosts must assume the same time for fencing.
func TestFenceTime(t *testing.T) {
	if lease.FenceTime != pair.MinimumGuard {
		t.Errorf("hold counts %v for a fence, the witness %v", lease.FenceTime, pair.MinimumGuard)
	}
}
