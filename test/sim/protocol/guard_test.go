package protocol

import (
	"testing"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestFenceTime: the witness and the hosts must assume the same time for fencing.
func TestFenceTime(t *testing.T) {
	if hold.FenceTime != pair.MinimumGuard {
		t.Errorf("hold counts %v for a fence, the witness %v", hold.FenceTime, pair.MinimumGuard)
	}
}
