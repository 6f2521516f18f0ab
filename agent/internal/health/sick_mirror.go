package health

import (
	"fmt"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/internal/warning"
	"github.com/witnessd/witnessd/internal/hosthealth"
)

// findMirrorWarnings explains why a primary does not make its mirror synchronous.
func findMirrorWarnings(s *hold.State, now hold.Instant) []hold.Warning {
	disk := s.AvoidedMirrorDisk(now)
	if !disk.IsSick() {
		return nil
	}
	condition := "is slow"
	if disk == hosthealth.DiskHung {
		condition = "hangs"
	}
	return []hold.Warning{warning.MirrorKeptAsynchronous.With(
		fmt.Sprintf("the disk of %s %s, so commits do not wait for it, and there is no automatic failover",
			s.File.Mirror, condition),
		"repair that disk, or replace the mirror; the pair then arms by itself")}
}
