package view

import (
	"slices"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const codeDiskHung, codeDiskSlow = "disk_hung", "disk_slow"

// findSickness returns the warning that names a reachable host as sick, or nil.
func findSickness(h *witnessv1.HostState) *witnessv1.Warning {
	for _, w := range currentWarnings([]*witnessv1.HostState{h}) {
		if slices.Contains([]string{codeDiskHung, codeDiskSlow, "link_lossy", "cpu_steal"}, w.GetCode()) {
			return w
		}
	}
	return nil
}

// findDiskFault returns the first warning about a slow or hung disk, or nil.
func findDiskFault(warnings []*witnessv1.Warning) *witnessv1.Warning {
	for _, w := range warnings {
		if slices.Contains([]string{codeDiskHung, codeDiskSlow, "state_dir_hung"}, w.GetCode()) {
			return w
		}
	}
	return nil
}

// describeSickService tells what clients experience if a sick host takes part in their commits, or else returns "".
func describeSickService(p *witnessv1.Pair) string {
	if len(findKeepers(p)) > 0 || foregroundProcedure(p).GetStopsPrimary() {
		return "" // That matters more.
	}
	w := findSickness(findHost(p, p.GetPrimary()))
	if w == nil && p.GetRight() == witnessv1.Right_RIGHT_LEASED {
		w = findSickness(findHost(p, p.GetMirror()))
	}
	text := "can write to " + p.GetPrimary() + ", but their commits are slow"
	switch {
	case w == nil:
		return ""
	case w.GetCode() == codeDiskHung:
		text = "hang whenever they need the hung disk of " + w.GetHost()
	}
	switch {
	case checkFailed(p):
		text += "; a failover would be attempted, but may fail"
	case !p.GetFailoverReady():
		text += "; there is no automatic failover"
	}
	return text
}
