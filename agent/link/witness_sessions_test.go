package link_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a := newAgent(t, n, "n1.example:7401")
		defer a.end()
		time.Sleep(time.Minute)
		dials := n.dialled("n1.example:7401")
		if len(dials) < 30 || len(dials) > 70 {
			t.Errorf("%d dials in a minute", len(dials))
		}
		for i := 1; i < len(dials); i++ {
			gap := dials[i].Sub(dials[i-1])
			if gap < 50*time.Millisecond || gap > 2*time.Second || i > 6 && gap < time.Second {
				t.Errorf("dial %d came after %v", i, gap)
			}
		}
		states := a.states.drain()
		if len(states) != 1 || states[0].Up || states[0].Reason != link.ReasonNotReached ||
			!strings.Contains(states[0].Detail, "connection refused") {
			t.Errorf("reported %+v; want unreachable once, with the cause", states)
		}
		d := newNode(n, "n1")
		defer d.stop()
		time.Sleep(2 * time.Second)
		expect(t, "states", a.states.drain(), []link.SessionState{{Endpoint: d.address, Node: "n1", Up: true}})
	})
}

// TestDroppedAtOnce: a node or proxy that accepts and immediately closes each session is not hammered.
func TestDroppedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		d := newNode(n, "n1")
		defer d.stop()
		d.answer = func(*witnessv1.Heartbeat) *witnessv1.SessionResponse { return nil }
		a := newAgent(t, n, d.address)
		defer a.end()
		for sequence := uint64(1); sequence <= 600; sequence++ {
			synctest.Wait()
			a.sendHeartbeat(sequence, true)
			time.Sleep(100 * time.Millisecond)
		}
		if tries := len(d.hellos.all()); tries < 25 || tries > 65 {
			t.Errorf("%d sessions in a minute", tries)
		}
	})
}

// TestNoWelcome: a node accepts the connection but does not respond. It may be in a reconnect storm, so it gets
// more time than an unreachable node.
func TestNoWelcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		d := newNode(n, "n1")
		defer d.stop()
		d.set(func() { d.silent = true })
		a := newAgent(t, n, d.address)
		defer a.end()
		a.sendHeartbeat(1, true)
		time.Sleep(59999 * time.Millisecond)
		expect(t, "reported before the timeout", len(a.states.all()), 0)
		synctest.Sleep(2 * time.Millisecond)
		expect(t, "reported after the timeout", a.states.drain(), []link.SessionState{{
			Endpoint: d.address, Reason: link.ReasonNotReached,
			Detail: "timed out opening the connection",
		}})
		expect(t, "heartbeats", len(d.got.all()), 0)
	})
}

func TestRefusedSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		d := newNode(n, "n1")
		defer d.stop()
		claimed, err := status.New(codes.AlreadyExists, "host db1 is another agent's").WithDetails(
			&errdetails.ErrorInfo{Reason: "HOST_CLAIMED", Domain: "witnessd"})
		if err != nil {
			t.Fatal(err)
		}
		d.set(func() { d.refusal = claimed.Err() })
		a := newAgent(t, n, d.address)
		defer a.end()
		time.Sleep(time.Minute)
		expect(t, "states", a.states.drain(), []link.SessionState{{
			Endpoint: d.address, Reason: "HOST_CLAIMED", Detail: "host db1 is another agent's",
		}})
		dials := n.dialled(d.address)
		for i := 1; i < len(dials); i++ {
			if gap := dials[i].Sub(dials[i-1]); gap < 2*time.Second || gap > 2500*time.Millisecond {
				t.Errorf("try %d came after %v", i, gap)
			}
		}
		d.set(func() { d.refusal = nil })
		time.Sleep(5 * time.Second)
		expect(t, "reported after the claim ended", a.states.drain(), []link.SessionState{
			{Endpoint: d.address, Node: "n1", Up: true},
		})
	})
}

// TestLateRefusal: a follower repeatedly sends a Welcome and then relays the leader's refusal.
func TestLateRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		d := newNode(n, "n1")
		defer d.stop()
		claimed, err := status.New(codes.AlreadyExists, "claimed").WithDetails(
			&errdetails.ErrorInfo{Reason: "HOST_CLAIMED"})
		if err != nil {
			t.Fatal(err)
		}
		d.set(func() { d.late = claimed.Err() })
		a := newAgent(t, n, d.address)
		defer a.end()
		time.Sleep(time.Minute)
		up := link.SessionState{Endpoint: d.address, Node: "n1", Up: true}
		refused := link.SessionState{Endpoint: d.address, Node: "n1", Reason: "HOST_CLAIMED", Detail: "claimed"}
		expect(t, "states", a.states.drain(), []link.SessionState{up, refused})
		d.set(func() { d.late = nil })
		time.Sleep(5 * time.Second)
		expect(t, "reported after the claim ended", a.states.drain(), []link.SessionState{up})
		d.set(func() { d.late = claimed.Err() })
		d.stop()
		d.start()
		time.Sleep(5 * time.Second)
		states := a.states.drain()
		expect(t, "reported for the next claim", states[len(states)-1], refused)
	})
}

// TestPassingRefusal: a stopping node refuses with a reason, and is retried soon.
func TestPassingRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		d := newNode(n, "n1")
		defer d.stop()
		leaving, err := status.New(codes.Unavailable, "node n1 stops").WithDetails(
			&errdetails.ErrorInfo{Reason: "STOPPING"})
		if err != nil {
			t.Fatal(err)
		}
		d.set(func() { d.refusal = leaving.Err() })
		a := newAgent(t, n, d.address)
		defer a.end()
		synctest.Wait()
		expect(t, "states", a.states.drain(), []link.SessionState{{
			Endpoint: d.address, Reason: "STOPPING", Detail: "node n1 stops",
		}})
		time.Sleep(time.Second)
		if tries := len(d.hellos.all()); tries < 3 {
			t.Errorf("%d tries in the first second", tries)
		}
	})
}

// TestLearnedEndpoints: one node's configured address differs from its advertised address.
func TestLearnedEndpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		nodes := []*node{newNode(n, "n1"), newNode(n, "n2"), newNode(n, "n3")}
		var listed []*witnessv1.WitnessNode
		for _, d := range nodes {
			defer d.stop()
			listed = append(listed, d.listed(d.name))
		}
		listed = append(listed, &witnessv1.WitnessNode{Id: "broken", ApiAddress: "nonsense"})
		for _, d := range nodes {
			d.set(func() { d.nodes = listed })
		}
		const alias = "10.0.0.1:7401"
		n.mu.Lock()
		n.listeners[alias] = n.listeners[nodes[0].address]
		n.mu.Unlock()
		a := newAgent(t, n, alias)
		defer a.end()
		time.Sleep(time.Second)
		for _, d := range nodes {
			expect(t, "sessions with "+d.name, d.sessions(), 1)
		}
		expect(t, "dials of n1's advertised address", len(n.dialled(nodes[0].address)), 0)
		a.sendHeartbeat(1, false)
		for _, d := range nodes {
			expect(t, "heartbeats to "+d.name, len(d.got.all()), 1)
		}
		expect(t, "endpoints", slices.Sorted(slices.Values(a.Endpoints())),
			[]string{alias, nodes[1].address, nodes[2].address})

		// n3 is removed permanently. The other nodes omit it from their next Welcome.
		nodes[2].stop()
		for _, d := range nodes[:2] {
			d.set(func() { d.nodes = listed[:2] })
			d.stop()
			d.start()
		}
		time.Sleep(2 * time.Minute)
		if a.lastState(nodes[2].address).Forgotten {
			t.Error("a node was forgotten without the leader's confirmation")
		}
		nodes[1].stop() // without a reserve the agent keeps trying n3
		nodes[0].set(func() { nodes[0].leader = "n1" })
		nodes[0].stop()
		nodes[0].start()
		time.Sleep(2 * time.Minute)
		nodes[1].start()
		last := a.lastState(nodes[2].address)
		if !last.Forgotten || last.Up {
			t.Errorf("the removed node's state is %+v, want forgotten", last)
		}
		tries := len(n.dialled(nodes[2].address))
		time.Sleep(time.Minute)
		expect(t, "tries after that", len(n.dialled(nodes[2].address))-tries, 0)
		expect(t, "sessions with n2", nodes[1].sessions(), 1)
	})
}

// TestTwoWaysToOneNode: a learned address is dropped once the node's configured address works.
func TestTwoWaysToOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		one, two := newNode(n, "n1"), newNode(n, "n2")
		defer one.stop()
		defer two.stop()
		one.set(func() { one.nodes = []*witnessv1.WitnessNode{one.listed("n1"), two.listed("n2")} })
		const alias = "10.0.0.2:7401"
		a := newAgent(t, n, one.address, alias)
		defer a.end()
		time.Sleep(time.Second)
		expect(t, "by the learned address", a.lastState(two.address).Up, true)
		n.mu.Lock()
		n.listeners[alias] = n.listeners[two.address]
		n.mu.Unlock()
		time.Sleep(10 * time.Second)
		expect(t, "by the configured address", a.lastState(alias).Up, true)
		expect(t, "the learned one is dropped", a.lastState(two.address).Forgotten, true)
		expect(t, "sessions with n2", two.sessions(), 1)
		a.sendHeartbeat(1, true)
		expect(t, "heartbeats to n2", len(two.got.all()), 1)
	})
}

// TestMalformed: an invalid message closes the session and reaches no callback.
func TestMalformed(t *testing.T) {
	tests := []struct {
		name   string
		answer *witnessv1.SessionResponse
		want   string
	}{
		{"no term", answering(&witnessv1.Answer{Sequence: 1}), "answer without a term"},
		{"no sequence", answering(&witnessv1.Answer{Term: 1}), "answer to heartbeat 0, the newest is 1"},
		{
			"to a heartbeat that was not sent", answering(&witnessv1.Answer{Sequence: 2, Term: 1}),
			"answer to heartbeat 2, the newest is 1",
		},
		{
			"too many pairs",
			answering(&witnessv1.Answer{Sequence: 1, Term: 1, Pairs: make([]*witnessv1.PairAnswer, 10_001)}),
			"answer about more than 10000 pairs",
		},
		{"no answer in it", answering(nil), "answer without a term"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				d := newNode(n, "n1")
				defer d.stop()
				d.answer = func(*witnessv1.Heartbeat) *witnessv1.SessionResponse { return tt.answer }
				a := newAgent(t, n, d.address)
				defer a.end()
				synctest.Wait()
				a.sendHeartbeat(1, true)
				expect(t, "answers", len(a.answers.all()), 0)
				expect(t, "states", a.lastState(d.address), link.SessionState{
					Endpoint: d.address, Node: "n1", Reason: link.ReasonMalformed, Detail: tt.want,
				})
			})
		})
	}
}

// TestNewerWitness: an unknown value makes the pair mute, and is never misinterpreted.
func TestNewerWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		known := func(pair string) *witnessv1.PairAnswer {
			return &witnessv1.PairAnswer{
				Pair: pair, Name: "sales", Instance: "main", Stage: witnessv1.Stage_STAGE_READY,
				Revision: 7, Epoch: 2, Primary: "db1", Mirror: "db2",
				Right: witnessv1.Right_RIGHT_LEASED, Mode: witnessv1.Mode_MODE_AUTOMATIC,
				Policy: &witnessv1.Policy{
					Heartbeat: durationpb.New(500 * time.Millisecond), Lease: durationpb.New(3 * time.Second),
					Guard: durationpb.New(300 * time.Millisecond), MirrorTimeout: durationpb.New(2 * time.Second),
				},
				LongestLease: durationpb.New(4 * time.Second), Lease: durationpb.New(3 * time.Second),
			}
		}
		problems := known("p-2")
		problems.Right = 99
		for _, n := range w.nodes {
			n.answer = func(h *witnessv1.Heartbeat) *witnessv1.SessionResponse {
				return answering(&witnessv1.Answer{
					Sequence: h.GetSequence(), Term: 5, Pairs: []*witnessv1.PairAnswer{known("p-1"), problems},
				})
			}
		}
		w.nodes["n1"].broadcastMessage(&witnessv1.SessionResponse{}) // a message of a kind that does not exist yet
		w.sendHeartbeat(1, true)
		w.sendHeartbeat(2, true)
		answers := w.answers.all()
		if len(answers) != 6 {
			t.Fatalf("%d answers, want 6", len(answers))
		}
		expect(t, "pairs", answers[0].Pairs, []link.PairAnswer{
			{
				Pair: "p-1", Name: "sales", Instance: "main",
				Message: lease.WitnessResponse{
					Term: 5, Revision: 7, Epoch: 2, Primary: "db1", Mirror: "db2", Right: lease.RightLeased,
					Automatic: true, Name: "sales", Longest: 4 * time.Second, Lease: 3 * time.Second,
					Timing: lease.Timing{
						Heartbeat: 500 * time.Millisecond, Lease: 3 * time.Second,
						Guard: 300 * time.Millisecond, MirrorTimeout: 2 * time.Second,
					},
				},
			},
			{
				Pair: "p-2", Name: "sales", Instance: "main", Mute: true,
				Message: lease.WitnessResponse{Term: 5, Name: "sales", Refused: link.RefusedNotUnderstood},
			},
		})
		expect(t, "lines about the pair", w.log.with("right 99 is not known"), 1)
		expect(t, "lines about the message", w.log.with("kind of message"), 1)
	})
}

func TestWitnessOptions(t *testing.T) {
	good := link.WitnessOptions{Host: "db1", AgentID: "a", Start: "s", Endpoints: []string{"n1:1"}}
	tests := []struct {
		name   string
		change func(o *link.WitnessOptions)
		want   string
	}{
		{"no endpoints", func(o *link.WitnessOptions) { o.Endpoints = nil }, "no endpoints"},
		{"no port", func(o *link.WitnessOptions) { o.Endpoints = []string{"n1"} }, "missing port"},
		{"no host of the endpoint", func(o *link.WitnessOptions) { o.Endpoints = []string{":1"} }, "host:port"},
		{"no host", func(o *link.WitnessOptions) { o.Host = "" }, "host is empty"},
		{"long host", func(o *link.WitnessOptions) { o.Host = strings.Repeat("x", 200) }, "200 bytes"},
		{"no start", func(o *link.WitnessOptions) { o.Start = "" }, "start is empty"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			o := good
			tt.change(&o)
			err := link.NewWitness(o).Run(t.Context())
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want something about %q", err, tt.want)
			}
		})
	}
}
