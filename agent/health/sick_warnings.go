package health

import (
	"fmt"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// listWarnings words the latest findings for this host's role. It is called by the loop.
func (s *hostSampler) listWarnings(st *lease.State) (list []lease.Warning) {
	f := s.findings.Load()
	if f.disk.state.IsSick() {
		list = append(list, describeDisk(f.disk, st))
	}
	effect := "commits are slow"
	if st.IsReplica() {
		effect = "this replica falls behind"
	}
	if f.isLinkLossy {
		list = append(list, warning.LinkLossy.If(st.IsReplica()).With(
			fmt.Sprintf("the network link to %s loses packets, so %s", st.File.Peer.Host, effect),
			"look for errors and drops on both hosts (ip -s link) and on the switches between them"))
	}
	steal := warning.CPUSteal.If(st.IsReplica())
	switch {
	case f.isThrottled:
		list = append(list, steal.With("the database gets little CPU time although CPUs are idle, so "+effect,
			"raise the CPU quota of its container, systemd unit or cgroup"+offerSwitchover(st)))
	case f.isStolen:
		list = append(list, steal.With("the hypervisor steals much of this host's CPU time, so "+effect,
			"check the virtual machine's CPU credits and its neighbors"+offerSwitchover(st)))
	}
	return list
}

func isPrimary(st *lease.State) bool { return st.File.Primary == st.Self }

func offerSwitchover(st *lease.State) string {
	if !isPrimary(st) {
		return ""
	}
	return ", or move the primary with witnessctl pair switchover " + st.File.Name
}

func describeDisk(f diskFinding, st *lease.State) lease.Warning {
	disk := "a disk under the database"
	if f.dir != "" {
		disk = "the disk under " + f.dir
	}
	if f.device != "" {
		disk += " (" + f.device + ")"
	}
	kind := warning.DiskSlow
	fault := "is slow"
	remedy := "repair or replace that disk"
	switch {
	case f.state == hosthealth.DiskHung:
		kind = warning.DiskHung
		fault = "hangs"
	case f.isCapped:
		fault = "is throttled by the database's cgroup"
		remedy = "raise the cgroup's I/O limit"
	}
	if isPrimary(st) {
		remedy = fmt.Sprintf("move the primary with witnessctl pair switchover %s, then %s; witnessctl pair set %[1]s "+
			"--leave-sick makes the move automatic", st.File.Name, remedy)
	}
	return kind.If(!isPrimary(st)).With(fmt.Sprintf("%s %s, so %s", disk, fault, describeDiskEffect(f, st)), remedy)
}

func describeDiskEffect(f diskFinding, st *lease.State) string {
	isHung := f.state == hosthealth.DiskHung
	switch {
	case st.IsReplica():
		return "this replica falls behind"
	case !isPrimary(st) && isHung:
		return "this host can neither replicate nor take over"
	case !isPrimary(st):
		return "commits are slow whenever they wait for this host"
	case isHung && f.isEssential:
		return "clients' queries and commits hang"
	case isHung:
		return "the queries that need it hang"
	}
	return "clients' queries and commits are slow"
}
