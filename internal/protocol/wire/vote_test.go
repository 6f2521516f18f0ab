package wire_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func newReport() vote.Report {
	return vote.Report{
		View: vote.View{
			ClusterName: "sales", NodeID: 3, Timeout: vote.DefaultTimeout, Preferred: 4, Configured: 2, Quorate: true,
			Ring: vote.Ring{Node: 3, Number: 8}, Members: []uint32{3, 4}, Heuristics: vote.HeuristicsFail,
		},
		Client: vote.ClientUp, Vote: vote.Yes, Confirmed: true, Permanent: true, Revision: 5,
		Release: vote.Release{Term: 6, Grants: 7},
	}
}

func TestReportRoundTrip(t *testing.T) {
	idle, stalled := vote.NewVoter(vote.MinTimeout, 0), newReport()
	stalled.Client, stalled.Vote, stalled.Heuristics = vote.ClientStalled, vote.Wait, vote.HeuristicsPass
	for enums, want := range map[string]vote.Report{
		"QDEVICE_STATE_UP VOTE_YES HEURISTICS_FAIL":         newReport(),
		"QDEVICE_STATE_STALLED VOTE_WAIT HEURISTICS_PASS":   stalled,
		"QDEVICE_STATE_DOWN VOTE_NO HEURISTICS_UNSPECIFIED": idle.Report(0),
	} {
		m := wire.EncodeVoteReport(want)
		if got := m.GetQdevice().String() + " " + m.GetVote().String() + " " + m.GetHeuristics().String(); got != enums {
			t.Errorf("got %s, want %s", got, enums)
		}
		if got, err := wire.DecodeVoteReport(m); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v and %v, want %+v", got, err, want)
		}
	}
}

// A name that is not UTF-8 would otherwise fail the whole heartbeat.
func TestAnyNameCanBeSent(t *testing.T) {
	r := newReport()
	r.ClusterName = "b\xfcro"
	if _, err := proto.Marshal(wire.EncodeVoteReport(r)); err != nil {
		t.Error(err)
	}
}

func TestInvalidReports(t *testing.T) {
	type report = witnessv1.ClusterReport
	for name, damage := range map[string]func(*report){
		"no state":            func(m *report) { m.Qdevice = 0 },
		"unknown state":       func(m *report) { m.Qdevice = 4 },
		"no vote":             func(m *report) { m.Vote = 0 },
		"unknown vote":        func(m *report) { m.Vote = 4 },
		"negative heuristics": func(m *report) { m.Heuristics = -1 },
		"unknown heuristics":  func(m *report) { m.Heuristics = 3 },
		"long name":           func(m *report) { m.ClusterName = strings.Repeat("x", vote.MaxNameBytes+1) },
		"many members":        func(m *report) { m.Members = slices.Repeat(m.Members, vote.MaxNodes) },
		"many nodes":          func(m *report) { m.Configured = vote.MaxNodes + 1 },
		"no node id":          func(m *report) { m.NodeId, m.Members = 0, []uint32{0} },
		"no ring":             func(m *report) { m.Ring = nil },
		"not a member":        func(m *report) { m.NodeId = 9 },
		"no timeout":          func(m *report) { m.Timeout = nil },
		"long timeout":        func(m *report) { m.Timeout.Seconds = 121 },
	} {
		m := wire.EncodeVoteReport(newReport())
		damage(m)
		if got, err := wire.DecodeVoteReport(m); err == nil {
			t.Errorf("%s: got %+v, want an error", name, got)
		}
	}
}

func TestAnswers(t *testing.T) {
	ring := vote.Ring{Node: 1, Number: 8}
	for answer, valid := range map[vote.Answer]bool{
		{}: true,
		{Vote: vote.Yes, Revision: 3, Ring: ring, Timeout: vote.MaxTimeout, Permanent: true}: true,
		{Vote: vote.No, Ring: ring, Release: vote.Release{Term: 6, Grants: 7}}:               true,
		{Vote: vote.Yes, Ring: ring}:                                false,
		{Vote: vote.Wait, Ring: ring, Timeout: vote.MaxTimeout + 1}: false,
		{Vote: vote.No + 1, Timeout: vote.DefaultTimeout}:           false,
	} {
		got, err := wire.DecodeVoteAnswer(wire.EncodeVoteAnswer(answer))
		if (err == nil) != valid || valid && got != answer {
			t.Errorf("%+v: got %+v and %v, want valid: %t", answer, got, err, valid)
		}
	}
}
