package link_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/agent/link"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

type nodeStream = grpc.BidiStreamingServer[witnessv1.SessionRequest, witnessv1.SessionResponse]

// node is a fake node of the witness. Its behaviour may be changed while it runs.
type node struct {
	witnessv1.UnimplementedAgentServiceServer
	name, address string
	net           *network
	server        *grpc.Server

	mu         sync.Mutex
	refusal    error         // of sessions
	deaf       chan struct{} // not nil: heartbeats are read only when it is closed
	silent     bool          // sessions get no Welcome
	late       error         // refusal of sessions that were welcomed
	nodes      []*witnessv1.WitnessNode
	leader     string                                                  // listed in its Welcome
	interval   *durationpb.Duration                                    // as sent in its Welcome
	answer     func(h *witnessv1.Heartbeat) *witnessv1.SessionResponse // nil: the session ends
	generation *uint64                                                 // as sent in its Welcome
	hellos     list[*witnessv1.Hello]
	got        list[uint64] // sequences of heartbeats
	streams    map[nodeStream]bool
}

func newNode(n *network, name string) *node {
	d := &node{name: name, address: name + ".example:7401", net: n, streams: map[nodeStream]bool{}}
	d.answer = func(h *witnessv1.Heartbeat) *witnessv1.SessionResponse {
		return answering(&witnessv1.Answer{Sequence: h.GetSequence(), Term: 3})
	}
	d.start()
	return d
}

func (d *node) start() {
	d.server = grpc.NewServer(grpc.WaitForHandlers(true), grpc.KeepaliveEnforcementPolicy(
		keepalive.EnforcementPolicy{MinTime: link.KeepaliveMinTime, PermitWithoutStream: true}))
	witnessv1.RegisterAgentServiceServer(d.server, d)
	listener := d.net.listen(d.address)
	server := d.server // a restart replaces the field
	go func() { _ = server.Serve(listener) }()
}

func (d *node) stop() {
	d.net.refuseDials(d.address)
	d.server.Stop()
}

// set changes the behaviour.
func (d *node) set(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change()
}

func (d *node) behaviour() (silent bool, deaf chan struct{}, refusal error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.silent, d.deaf, d.refusal
}

func (d *node) Session(stream nodeStream) error {
	m, err := stream.Recv()
	if err != nil {
		return err
	}
	d.hellos.add(m.GetHello())
	silent, _, refusal := d.behaviour()
	if refusal != nil {
		return refusal
	}
	if silent {
		<-stream.Context().Done()
		return nil
	}
	d.mu.Lock()
	welcome := &witnessv1.Welcome{Node: d.name, Nodes: d.nodes, Leader: d.leader, ReportInterval: d.interval}
	welcome.Generation = d.generation
	d.streams[stream] = true
	d.mu.Unlock()
	defer d.set(func() { delete(d.streams, stream) })
	if err := stream.Send(&witnessv1.SessionResponse{
		Message: &witnessv1.SessionResponse_Welcome{Welcome: welcome},
	}); err != nil {
		return err
	}
	d.mu.Lock()
	late := d.late
	d.mu.Unlock()
	if late != nil {
		return late
	}
	for {
		_, deaf, _ := d.behaviour()
		if deaf != nil {
			select {
			case <-deaf:
			case <-stream.Context().Done():
			}
		}
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		d.got.add(m.GetHeartbeat().GetSequence())
		answer := d.answer(m.GetHeartbeat())
		if answer == nil {
			return nil
		}
		if err := stream.Send(answer); err != nil {
			return err
		}
	}
}

// broadcastMessage sends a message in every session of the node.
func (d *node) broadcastMessage(m *witnessv1.SessionResponse) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for stream := range d.streams {
		_ = stream.Send(m)
	}
}

func (d *node) sessions() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.streams)
}

func (d *node) listed(id string) *witnessv1.WitnessNode {
	return &witnessv1.WitnessNode{Id: id, ApiAddress: d.address}
}

func answering(a *witnessv1.Answer) *witnessv1.SessionResponse {
	return &witnessv1.SessionResponse{Message: &witnessv1.SessionResponse_Answer{Answer: a}}
}

// agent is a Witness under test and its recorded callbacks.
type agent struct {
	*link.Witness
	answers list[link.Answer]
	nudges  list[struct{}]
	states  list[link.SessionState]
	log     logged
	end     func() // stops Run and waits for it
}

func newAgent(t *testing.T, n *network, endpoints ...string) *agent {
	t.Helper()
	return newAgentWith(t, n, link.WitnessOptions{Endpoints: endpoints})
}

// newAgentWith completes the options and starts the agent.
func newAgentWith(t *testing.T, n *network, o link.WitnessOptions) *agent {
	t.Helper()
	a := &agent{}
	o.Host, o.AgentID, o.Start, o.Version, o.HTTPAddress = "db1", "a-1", "s-1", "v0", "db1:7413"
	o.Dial, o.Logger = n.dial, a.log.logger()
	o.OnAnswer, o.OnNudge, o.OnState = a.answers.add, func() { a.nudges.add(struct{}{}) }, a.states.add
	a.Witness = link.NewWitness(o)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- a.Run(ctx) }()
	a.end = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("run: %v", err)
		}
	})
	return a
}

// sendHeartbeat sends a heartbeat and waits until all goroutines are blocked.
func (a *agent) sendHeartbeat(sequence uint64, everywhere bool) {
	a.Send(link.Heartbeat{Sequence: sequence}, everywhere)
	synctest.Wait()
}

// lastState returns an endpoint's last reported state.
func (a *agent) lastState(endpoint string) link.SessionState {
	var last link.SessionState
	for _, s := range a.states.all() {
		if s.Endpoint == endpoint {
			last = s
		}
	}
	return last
}

// world is three nodes and an agent that has a session with each.
type world struct {
	net   *network
	nodes map[string]*node
	*agent
}

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{net: newNetwork(), nodes: map[string]*node{}}
	var endpoints []string
	for _, name := range []string{"n1", "n2", "n3"} {
		w.nodes[name] = newNode(w.net, name)
		endpoints = append(endpoints, w.nodes[name].address)
	}
	w.agent = newAgent(t, w.net, endpoints...)
	synctest.Wait()
	return w
}

func (w *world) close() {
	w.end()
	for _, n := range w.nodes {
		n.stop()
	}
}

// receiversOf lists the nodes that have received the heartbeat.
func (w *world) receiversOf(sequence uint64) string {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(w.nodes)) {
		if slices.Contains(w.nodes[name].got.all(), sequence) {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

// preferredNode returns the node that the agent currently routes heartbeats through.
func (w *world) preferredNode(t *testing.T, sequence uint64) string {
	t.Helper()
	w.sendHeartbeat(sequence, false)
	who := w.receiversOf(sequence)
	if who == "" || strings.Contains(who, " ") {
		t.Fatalf("heartbeat %d was sent to %q, want one node", sequence, who)
	}
	return who
}

func TestHelloAndAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		for name, n := range w.nodes {
			hellos := n.hellos.all()
			if len(hellos) != 1 {
				t.Fatalf("%s: %d hellos, want 1", name, len(hellos))
			}
			got := hellos[0]
			expect(t, "hello", []string{
				got.GetHost(), got.GetAgentId(), got.GetStart(), got.GetVersion(), got.GetHttpAddress(),
			}, []string{"db1", "a-1", "s-1", "v0", "db1:7413"})
			expect(t, "state", w.lastState(n.address), link.SessionState{Endpoint: n.address, Node: name, Up: true})
		}
		w.sendHeartbeat(1, false)
		expect(t, "receivers without a preferred node", w.receiversOf(1), "n1 n2 n3")
		expect(t, "answers", len(w.answers.drain()), 3)
		first := w.preferredNode(t, 2)
		expect(t, "via the preferred node again", w.preferredNode(t, 3), first)
		answers := w.answers.drain()
		expect(t, "answers", answers, []link.Answer{
			{Node: first, Sequence: 2, Term: 3}, {Node: first, Sequence: 3, Term: 3},
		})
		w.sendHeartbeat(4, true)
		expect(t, "everywhere", w.receiversOf(4), "n1 n2 n3")
	})
}

// TestPreferredNodeIsTheFirstToAnswer: all nodes answer a heartbeat that was sent to all, and the slow node is
// last.
func TestPreferredNodeIsTheFirstToAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		for name, n := range w.nodes {
			plain := n.answer
			n.answer = func(h *witnessv1.Heartbeat) *witnessv1.SessionResponse {
				if name != "n2" {
					time.Sleep(40 * time.Millisecond)
				}
				return plain(h)
			}
		}
		w.sendHeartbeat(1, false)
		time.Sleep(time.Second)
		expect(t, "preferred", w.preferredNode(t, 2), "n2")
	})
}

func TestPreferredNodeDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		w.sendHeartbeat(1, false)
		first := w.preferredNode(t, 2)
		w.nodes[first].stop()
		synctest.Wait()
		w.sendHeartbeat(3, false)
		if who := w.receiversOf(3); len(strings.Fields(who)) != 2 || strings.Contains(who, first) {
			t.Errorf("after %s died, sent to %q, want both others", first, who)
		}
		expect(t, "up", w.lastState(w.nodes[first].address).Up, false)
		expect(t, "reason", w.lastState(w.nodes[first].address).Reason, link.ReasonNotReached)
		second := w.preferredNode(t, 4)
		if second == first {
			t.Errorf("%s is preferred and dead", second)
		}
		w.nodes[first].start()
		time.Sleep(3 * time.Second)
		expect(t, "up after its return", w.lastState(w.nodes[first].address).Up, true)
		expect(t, "preferred after its return", w.preferredNode(t, 5), second)
	})
}

// TestPreferredNodeFallsSilent: the connection dies without an error; the agent notices the late answer and uses
// all sessions.
func TestPreferredNodeFallsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		w.sendHeartbeat(1, false)
		first := w.preferredNode(t, 2)
		cut := w.nodes[first]
		w.net.cut(cut.address)
		w.sendHeartbeat(3, false)
		expect(t, "into the black hole", w.receiversOf(3), "")
		w.sendHeartbeat(4, true)
		expect(t, "everywhere", len(strings.Fields(w.receiversOf(4))), 2)
		if w.preferredNode(t, 5) == first {
			t.Error("the cut node is still preferred")
		}
		time.Sleep(link.ReserveTime + link.ReserveTimeout - time.Millisecond)
		expect(t, "up just before keepalive gives up", w.lastState(cut.address).Up, true)
		synctest.Sleep(2 * time.Millisecond)
		expect(t, "up just after", w.lastState(cut.address).Up, false)
		time.Sleep(20 * time.Second)
		w.net.heal(cut.address)
		time.Sleep(6 * time.Second) // a dial that has just started, plus the maximum backoff
		expect(t, "up after the cut", w.lastState(cut.address).Up, true)
	})
}

// TestKeepaliveIsAllowed: sessions stay up through minutes of idleness, under the server's keepalive policy.
func TestKeepaliveIsAllowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		time.Sleep(10 * time.Minute)
		for name, n := range w.nodes {
			expect(t, "hellos to "+name, len(n.hellos.all()), 1)
		}
	})
}

// TestBlockedStream: one node accepts sessions but does not read.
func TestBlockedStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		blocked := w.nodes["n1"]
		deaf := make(chan struct{})
		blocked.set(func() { blocked.deaf = deaf })
		w.sendHeartbeat(1, true) // the handler is waiting in Recv: it reads this one

		big := link.Heartbeat{Pairs: make([]link.PairReport, 40)}
		for i := range big.Pairs {
			big.Pairs[i].Complaint = strings.Repeat("x", 1000)
		}
		const last = 98
		began := time.Now()
		for big.Sequence = 2; big.Sequence <= last; big.Sequence++ {
			w.Send(big, true)
			synctest.Wait()
		}
		expect(t, "time that sending took", time.Since(began), time.Duration(0))
		for sequence := uint64(2); sequence <= last; sequence++ {
			if !strings.ContainsAny(w.receiversOf(sequence), "23") {
				t.Errorf("heartbeat %d got to %q, want n2, n3 or both", sequence, w.receiversOf(sequence))
			}
		}
		blocked.set(func() { blocked.deaf = nil })
		close(deaf)
		synctest.Wait()
		got := blocked.got.all()
		if len(got) > 10 || got[len(got)-1] != last {
			t.Errorf("the blocked node got %v; want those in flight, then the newest", got)
		}
	})
}

func TestNudge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		w.nodes["n2"].broadcastMessage(&witnessv1.SessionResponse{Message: &witnessv1.SessionResponse_Nudge{}})
		synctest.Wait()
		expect(t, "nudges", len(w.nudges.all()), 1)

		broadcast := &witnessv1.SessionResponse_Nudge{Nudge: &witnessv1.Nudge{Broadcast: true}}
		for i, interval := range []time.Duration{10 * time.Second, 0} {
			w.Send(link.Heartbeat{Sequence: uint64(i + 1), ReportInterval: interval}, false)
			synctest.Wait()
			w.nodes["n2"].broadcastMessage(&witnessv1.SessionResponse{Message: broadcast})
			synctest.Wait()
			expect(t, "nudges after a broadcast at interval "+interval.String(), len(w.nudges.all()), 1+i)
		}
	})
}
