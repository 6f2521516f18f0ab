package health

import (
	"fmt"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// findMirrorWarnings explains why a primary does not make its mirror synchronous.
func findMirrorWarnings(s *lease.State, now lease.Instant) []lease.Warning {
	disk := s.AvoidedMirrorDisk(now)
	if !disk.IsSick() {
		return nil
	}
	condition := "is slow"
	if disk == hosthealth.DiskHung {
		condition = "hangs"
	}
	return []lease.Warning{warning.MirrorKeptAsynchronous.With(
		fmt.Sprintf("the disk of %s %s, so commits do not wait for it, and there is no automatic failover",
			s.File.Mirror, condition),
		"repair that disk, or replace the mirror; the pair then arms by itself")}
}
