package wire

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// This file converts the messages of package vote to and from protobuf. Decoding rejects what it does not
// understand, so that no vote rests on a guess.

// heuristicsByNumber lists the results in the order of the protobuf enum.
func heuristicsByNumber() []vote.Heuristics {
	return []vote.Heuristics{vote.HeuristicsNone, vote.HeuristicsPass, vote.HeuristicsFail}
}

// EncodeVoteReport converts a report.
func EncodeVoteReport(r vote.Report) *witnessv1.ClusterReport {
	return &witnessv1.ClusterReport{
		ClusterName: strings.ToValidUTF8(r.ClusterName, "?"), NodeId: r.NodeID, Preferred: r.Preferred,
		Timeout: durationpb.New(time.Duration(r.Timeout)), Configured: uint32(r.Configured),
		Ring: encodeRing(r.Ring), Members: r.Members, Quorate: r.Quorate,
		Heuristics: witnessv1.Heuristics(slices.Index(heuristicsByNumber(), r.Heuristics)),
		Qdevice:    witnessv1.QdeviceState(r.Client + 1), Vote: witnessv1.Vote(r.Vote),
		Confirmed: r.Confirmed, Permanent: r.Permanent, Revision: r.Revision, Release: encodeRelease(r.Release),
	}
}

// DecodeVoteReport converts and validates a report.
func DecodeVoteReport(m *witnessv1.ClusterReport) (vote.Report, error) {
	r := vote.Report{
		View: vote.View{
			ClusterName: m.GetClusterName(), NodeID: m.GetNodeId(), Preferred: m.GetPreferred(),
			Timeout: vote.Timeout(m.GetTimeout().AsDuration()), Configured: int(m.GetConfigured()),
			Ring: DecodeRing(m.GetRing()), Members: m.GetMembers(), Quorate: m.GetQuorate(),
		},
		Client: vote.Client(m.GetQdevice() - 1), Vote: vote.Vote(m.GetVote()), Confirmed: m.GetConfirmed(),
		Permanent: m.GetPermanent(), Revision: m.GetRevision(), Release: decodeRelease(m.GetRelease()),
	}
	heuristics := m.GetHeuristics()
	switch {
	case r.Client < vote.ClientDown, r.Client > vote.ClientUp, r.Vote < vote.Wait, r.Vote > vote.No,
		heuristics < 0, int(heuristics) >= len(heuristicsByNumber()):
		return vote.Report{}, errors.New("unknown state of qdevice, vote or heuristics")
	case len(r.ClusterName) > vote.MaxNameBytes, len(r.Members) > vote.MaxNodes, m.GetConfigured() > vote.MaxNodes:
		return vote.Report{}, fmt.Errorf("more than %d nodes, or a name of more than %d bytes",
			vote.MaxNodes, vote.MaxNameBytes)
	case r.Client != vote.ClientDown && (r.NodeID == 0 || r.Ring.Number == 0 || !slices.Contains(r.Members, r.NodeID)):
		return vote.Report{}, fmt.Errorf("node %d is not a member of its ring %s", r.NodeID, r.Ring)
	}
	r.Heuristics = heuristicsByNumber()[heuristics]
	return r, checkTimeout(r.Timeout)
}

// EncodeVoteAnswer converts an answer.
func EncodeVoteAnswer(a vote.Answer) *witnessv1.ClusterAnswer {
	return &witnessv1.ClusterAnswer{
		Revision: a.Revision, Ring: encodeRing(a.Ring), Vote: witnessv1.Vote(a.Vote), Permanent: a.Permanent,
		Timeout: durationpb.New(time.Duration(a.Timeout)), Release: encodeRelease(a.Release),
	}
}

// DecodeVoteAnswer converts and validates an answer.
func DecodeVoteAnswer(m *witnessv1.ClusterAnswer) (vote.Answer, error) {
	a := vote.Answer{
		Revision: m.GetRevision(), Ring: DecodeRing(m.GetRing()), Vote: vote.Vote(m.GetVote()), Permanent: m.GetPermanent(),
		Timeout: vote.Timeout(m.GetTimeout().AsDuration()), Release: decodeRelease(m.GetRelease()),
	}
	switch a.Vote {
	case vote.Unchanged, vote.No:
		return a, nil
	case vote.Wait, vote.Yes:
		return a, checkTimeout(a.Timeout)
	}
	return vote.Answer{}, fmt.Errorf("unknown vote %d", a.Vote)
}

func checkTimeout(t vote.Timeout) error {
	if t < vote.MinTimeout || t > vote.MaxTimeout {
		return fmt.Errorf("quorum.device.timeout is %s, not between %s and %s", t, vote.MinTimeout, vote.MaxTimeout)
	}
	return nil
}

func encodeRing(r vote.Ring) *witnessv1.Ring {
	if r == (vote.Ring{}) {
		return nil
	}
	return &witnessv1.Ring{Node: r.Node, Number: r.Number}
}

// DecodeRing converts a ring.
func DecodeRing(m *witnessv1.Ring) vote.Ring {
	return vote.Ring{Node: m.GetNode(), Number: m.GetNumber()}
}

func encodeRelease(r vote.Release) *witnessv1.VoteRelease {
	if r == (vote.Release{}) {
		return nil
	}
	return &witnessv1.VoteRelease{Term: r.Term, Grants: r.Grants}
}

func decodeRelease(m *witnessv1.VoteRelease) vote.Release {
	return vote.Release{Term: m.GetTerm(), Grants: m.GetGrants()}
}
