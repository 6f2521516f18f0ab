package quorum

import (
	"reflect"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// announceChangesLocked logs what has changed since the last commit, and asks for a heartbeat.
func (s *Server) announceChangesLocked() {
	old := s.latest
	r := s.state.Voter.Report(s.readClockLocked())
	if reflect.DeepEqual(old, r) {
		return
	}
	s.latest = r
	s.options.OnChange()
	if r.Client != old.Client {
		s.logClientLocked(r)
	}
	if r.Vote != old.Vote {
		s.counts.VoteChanges++
	}
	switch {
	case r.Vote == old.Vote && r.Ring == old.Ring && r.Permanent == old.Permanent:
	case r.Vote == vote.No:
		s.options.Logger.Warn("vote changed", append(describeVote(r), "why", s.explainNoLocked(r))...)
	default:
		s.options.Logger.Info("vote changed", describeVote(r)...)
	}
}

func (s *Server) logClientLocked(r vote.Report) {
	switch r.Client {
	case vote.ClientUp:
		s.refusal.until = 0
		s.options.Logger.Info("corosync-qdevice is connected", "cluster_name", r.ClusterName, "node_id", r.NodeID,
			"timeout", r.Timeout.String())
	case vote.ClientStalled:
		s.options.Logger.Warn("corosync-qdevice is not responding")
	case vote.ClientDown:
		s.options.Logger.Warn("corosync-qdevice has disconnected")
	}
}

func (s *Server) explainNoLocked(r vote.Report) string {
	switch {
	case r.Client == vote.ClientDown:
		return "corosync-qdevice is not connected"
	case s.answer.GetVote() == witnessv1.Vote_VOTE_NO && s.answer.GetRing().GetNumber() == r.Ring.Number:
		return "the witness refused it: " + s.answer.GetReason()
	}
	return "no valid lease from the witness"
}

func describeVote(r vote.Report) []any {
	names := map[vote.Vote]string{vote.Wait: "wait", vote.Yes: "yes", vote.No: "no"}
	return []any{"vote", names[r.Vote], "ring", r.Ring.String(), "members", r.Members, "permanent", r.Permanent}
}
