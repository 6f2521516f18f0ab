package peercheck

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestJudgeClock(t *testing.T) {
	self, h := clockReading{node: "a"}, time.Hour
	for _, c := range []struct {
		what               string
		voters             int
		others             []clockReading
		trusted, disagrees bool
		successors         []string
	}{
		{what: "a sole voter", voters: 1, trusted: true},
		{what: "just started", voters: 3},
		{what: "one agrees, one is unknown", voters: 3, others: []clockReading{{"b", 59 * time.Second, 0}}, trusted: true},
		{what: "a slow answer", voters: 2, others: []clockReading{{"b", 61 * time.Second, time.Second}}, trusted: true},
		{what: "another is wrong", voters: 3, others: []clockReading{{"b", h, 0}, {"c", 0, 0}}, trusted: true},
		{what: "two differ", voters: 2, others: []clockReading{{"b", h, 0}}, disagrees: true},
		{what: "the third is unknown", voters: 3, others: []clockReading{{"b", -h, 0}}, disagrees: true},
		{what: "all differ", voters: 3, others: []clockReading{{"b", h, 0}, {"c", -h, 0}}, disagrees: true},
		{what: "this one is wrong", voters: 3, others: []clockReading{{"b", h, 0}, {"c", h, 0}}, disagrees: true,
			successors: []string{"b", "c"}},
	} {
		v := judgeClock(append(c.others, self), c.voters)
		if v.Trusted != c.trusted || v.Disagrees() != c.disagrees || !slices.Equal(v.Successors, c.successors) {
			t.Errorf("%s: %+v", c.what, v)
		}
	}
}

func TestReview(t *testing.T) {
	fail := func(e Evidence, links ...string) {
		for _, l := range links {
			e.findLink(l[:1], l[1:]).Error = "refused"
		}
	}
	stop := func(n *witnessv1.NodeStatus) {
		n.Reachable, n.Participation = false, witnessv1.Participation_PARTICIPATION_DISCONNECTED
	}
	for _, c := range []struct {
		what, unreliable, text string
		change                 func(Evidence)
	}{
		{"healthy", "", "", func(Evidence) {}},
		{"between followers", "b", "b cannot open a new connection to c: refused", func(e Evidence) { fail(e, "bc") }},
		{"one accepts none", "c", "c accepts no new connection from b", func(e Evidence) { fail(e, "ac", "bc") }},
		{"no evidence", "b", "b has not shown", func(e Evidence) { e.Links["b"].Links = nil }},
		{"no answer", "b", "b has not reported", func(e Evidence) { e.Links["b"], e.Nodes[1].Reachable = nil, false }},
		{"down", "", "", func(e Evidence) { fail(e, "ac", "bc"); stop(e.Nodes[2]) }},
		{"TLS fails", "c", "c accepts no new connection from a", func(e Evidence) {
			fail(e, "ac", "bc")
			stop(e.Nodes[2])
			e.findLink("a", "c").Rejected = true
		}},
		{"older release", "", "", func(e Evidence) { e.Links["b"] = nil }},
		{"its clock", "", "b has a clock that is 1h0m0s behind a", func(e Evidence) {
			e.Links["b"], e.findLink("a", "b").ClockOffset = nil, durationpb.New(-time.Hour)
		}},
	} {
		e := Evidence{Leader: "a", Links: map[string]*witnessv1.NodeLinks{}}
		for _, id := range []string{"a", "b", "c"} {
			e.Nodes = append(e.Nodes, &witnessv1.NodeStatus{Id: id, Voter: true, Reachable: true,
				Participation: witnessv1.Participation_PARTICIPATION_ACTIVE})
			e.Links[id] = &witnessv1.NodeLinks{Links: []*witnessv1.NodeLink{{Node: "a"}, {Node: "b"}, {Node: "c"}}}
		}
		c.change(e)
		Review(e)
		var unreliable, text string
		for _, n := range e.Nodes {
			if IsUnreliable(n) {
				unreliable += n.GetId()
			}
			for _, p := range n.GetProblems() {
				text += n.GetId() + " " + p.GetText() + "\n"
			}
		}
		if unreliable != c.unreliable || !strings.Contains(text, c.text) || c.text == "" && text != "" {
			t.Errorf("%s: unreliable %q, problems:\n%s", c.what, unreliable, text)
		}
	}
}

func TestReliability(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Reliability
		for i, step := range []struct {
			after           time.Duration
			code            string
			confirmed, want bool
		}{
			{code: codeLink, want: true}, // never seen sound
			{},
			{after: 6 * time.Second, code: codeLink},
			{after: 3 * time.Second, code: codeLink, want: true},
			{code: codeNoReport, want: true},
			{},
			{after: time.Minute, code: codeNoReport, confirmed: true},
			{},
			{code: codeLink, confirmed: true, want: true},
			{},
			{code: "disk_failing", want: true},
		} {
			time.Sleep(step.after)
			n := &witnessv1.NodeStatus{Id: "a", Problems: []*witnessv1.NodeProblem{{Code: step.code, Unreliable: step.code != ""}}}
			if r.Record([]*witnessv1.NodeStatus{n}, step.confirmed); r.IsUnreliable("a") != step.want {
				t.Errorf("step %d: %+v", i, step)
			}
		}
	})
}

func TestAwaitClockOutlastsSlowProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(Options{
			Self: "a", Log: slog.New(slog.DiscardHandler), Wall: func() int64 { return time.Now().UnixMilli() },
			Members:   func() []Member { return []Member{{ID: "a", Voter: true}, {ID: "b", Voter: true}} },
			ProbeRaft: func(context.Context, Member) error { return nil },
			QueryAPI: func(context.Context, Member) (*witnessv1.GetStatusResponse, error) {
				time.Sleep(WaitTimeout * 3 / 2)
				return &witnessv1.GetStatusResponse{Node: "b", At: timestamppb.Now()}, nil
			},
		})
		ctx, cancel := context.WithCancel(t.Context())
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			c.Run(ctx, func(context.Context) {})
		}()
		synctest.Wait()
		if v := c.AwaitClock(ctx); !v.Trusted {
			t.Error(v.Reason())
		}
		cancel()
		<-stopped
	})
}
