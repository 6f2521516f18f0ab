package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// world is a scripted witness and hosts with real agents, in memory and virtual time.
type world struct {
	t     *testing.T
	began time.Time
	house *identitytest.CA // nil: no authentication

	mu        sync.Mutex
	listeners map[string]*bufconn.Listener
	conns     map[string][]net.Conn
	cuts      map[string]bool
	asked     func(now lease.Instant) // called when an agent reads the clock; may be nil
	policy    *witnessv1.Policy       // of all pairs

	nodes []*fakeNode
	pairs []*witnessv1.PairAnswer // the records; instance and partner are filled in by host
	// procedure is the running operation of every pair, or nil.
	procedure *witnessv1.Procedure
	partner   func(host string) *witnessv1.Member
	// By host: it gets no answers; it has left all pairs.
	unanswered, departed map[string]bool
	reportInterval       *durationpb.Duration // as in a large fleet; may be nil
}

func newWorld(t *testing.T, nodes int, house *identitytest.CA) *world {
	t.Helper()
	w := &world{
		t: t, began: time.Now(), house: house, partner: partnerOf, policy: testPolicy(),
		listeners: map[string]*bufconn.Listener{}, conns: map[string][]net.Conn{}, cuts: map[string]bool{},
	}
	for n := range nodes {
		w.nodes = append(w.nodes, w.startNode(fmt.Sprintf("w%d:7401", n+1)))
	}
	return w
}

func (w *world) clock() lease.Instant {
	now := lease.Instant(time.Since(w.began) + time.Hour)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.asked != nil {
		w.asked(now)
	}
	return now
}

func (w *world) listen(address string) (net.Listener, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.listeners[address] = bufconn.Listen(256 << 10)
	return w.listeners[address], nil
}

func (w *world) dial(ctx context.Context, address string) (net.Conn, error) {
	w.mu.Lock()
	l, cut := w.listeners[address], w.cuts[address]
	w.mu.Unlock()
	if l == nil || cut {
		return nil, errors.New("connection refused")
	}
	conn, err := l.DialContext(ctx)
	if err == nil {
		w.mu.Lock()
		w.conns[address] = append(w.conns[address], conn)
		w.mu.Unlock()
	}
	return conn, err
}

// cut closes and refuses connections to the address.
func (w *world) cut(address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cuts[address] = true
	for _, c := range w.conns[address] {
		_ = c.Close()
	}
}

// dropConnections closes every connection.
func (w *world) dropConnections() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, all := range w.conns {
		for _, c := range all {
			_ = c.Close()
		}
	}
}

// set changes the witness's answers.
func (w *world) set(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

// fakeNode is a node of the witness. Its fields are guarded by world.mu.
type fakeNode struct {
	witnessv1.UnimplementedAgentServiceServer
	w          *world
	name       string
	silent     bool // receives but does not answer
	noLease    bool
	term       uint64
	removed    []string
	heartbeats []*witnessv1.Heartbeat
	granted    map[string]time.Time // when the last lease was granted, by host
	streams    []grpc.BidiStreamingServer[witnessv1.SessionRequest, witnessv1.SessionResponse]
}

func (w *world) startNode(address string) *fakeNode {
	n := &fakeNode{w: w, name: address, term: 3, granted: map[string]time.Time{}}
	var who *identity.Keeper
	if w.house != nil {
		who = w.house.Keeper(identity.Node, strings.TrimSuffix(address, ":7401"))
	}
	listener, _ := w.listen(address)
	listener, creds := identitytest.WrapListener(listener, who, identity.Only(identity.Host))
	server := grpc.NewServer(grpc.WaitForHandlers(true), creds,
		grpc.KeepaliveEnforcementPolicy(
			keepalive.EnforcementPolicy{MinTime: link.KeepaliveMinTime, PermitWithoutStream: true}))
	witnessv1.RegisterAgentServiceServer(server, n)
	go func() { _ = server.Serve(listener) }()
	w.t.Cleanup(server.Stop)
	return n
}

func (n *fakeNode) Session(s grpc.BidiStreamingServer[witnessv1.SessionRequest, witnessv1.SessionResponse]) error {
	hello, err := s.Recv()
	if err != nil {
		return err
	}
	if err := s.Send(&witnessv1.SessionResponse{Message: &witnessv1.SessionResponse_Welcome{
		Welcome: &witnessv1.Welcome{Node: n.name},
	}}); err != nil {
		return err
	}
	n.w.set(func() { n.streams = append(n.streams, s) })
	for {
		m, err := s.Recv()
		if err != nil {
			return err
		}
		if a := n.buildAnswer(hello.GetHello().GetHost(), m.GetHeartbeat()); a != nil {
			if err := s.Send(&witnessv1.SessionResponse{Message: &witnessv1.SessionResponse_Answer{Answer: a}}); err != nil {
				return err
			}
		}
	}
}

func (n *fakeNode) buildAnswer(host string, hb *witnessv1.Heartbeat) *witnessv1.Answer {
	n.w.mu.Lock()
	defer n.w.mu.Unlock()
	n.heartbeats = append(n.heartbeats, hb)
	if n.silent || n.w.unanswered[host] {
		return nil
	}
	a := &witnessv1.Answer{Sequence: hb.GetSequence(), Term: n.term, Removed: n.removed, ReportInterval: n.w.reportInterval}
	for _, r := range n.w.pairs {
		if n.w.departed[host] {
			a.Removed = append(a.Removed, r.GetPair())
			continue
		}
		a.Pairs = append(a.Pairs, &witnessv1.PairAnswer{
			Pair: r.GetPair(), Name: r.GetPair(), Instance: r.GetInstance(), Stage: witnessv1.Stage_STAGE_READY,
			Revision: r.GetRevision(), Epoch: r.GetEpoch(), Primary: r.GetPrimary(), Mirror: r.GetMirror(),
			Right: r.GetRight(), Mode: r.GetMode(), Policy: n.w.policy,
			LongestLease: durationpb.New(3 * time.Second), Partner: n.w.partner(host), Procedure: n.w.procedure,
			Hosts: r.GetHosts(), SiteStandby: r.GetSiteStandby(), HooksRecorded: r.GetHooksRecorded(),
		})
		if !n.noLease && r.GetPrimary() == host {
			a.Pairs[len(a.Pairs)-1].Lease = durationpb.New(3 * time.Second)
			n.granted[host] = time.Now()
		}
	}
	return a
}

func testPolicy() *witnessv1.Policy {
	return &witnessv1.Policy{
		Heartbeat: durationpb.New(500 * time.Millisecond), Lease: durationpb.New(3 * time.Second),
		Guard: durationpb.New(300 * time.Millisecond), MirrorTimeout: durationpb.New(2 * time.Second),
	}
}

func partnerOf(host string) *witnessv1.Member {
	other := map[string]string{"db1": "db2", "db2": "db1"}[host]
	return &witnessv1.Member{Host: other, Instance: "main", LinkAddress: other + ":7412", ServiceAddress: other + ":5432"}
}

// leasedAnswer is the record of a pair whose mirror can take over.
func leasedAnswer() *witnessv1.PairAnswer {
	return &witnessv1.PairAnswer{Pair: "p-1", Instance: "main", Revision: 7, Epoch: 1, Primary: "db1", Mirror: "db2",
		Right: witnessv1.Right_RIGHT_LEASED, Mode: witnessv1.Mode_MODE_AUTOMATIC}
}

// lastReport returns the node's latest matching report, if any.
func (n *fakeNode) lastReport(find func(*witnessv1.PairReport) bool) *witnessv1.PairReport {
	n.w.mu.Lock()
	defer n.w.mu.Unlock()
	for _, hb := range slices.Backward(n.heartbeats) {
		for _, r := range hb.GetPairs() {
			if find(r) {
				return r
			}
		}
	}
	return nil
}

// fakeDB is an engine whose database is a few fields in memory.
type fakeDB struct {
	mu         sync.Mutex
	st         engine.State
	runs       int
	calls      []string
	fenced     []time.Time
	closed     int
	paired     bool
	exits      chan engine.Exit
	observeErr error
	onObserve  func() // called with mu held
	onFollow   func(ctx context.Context) error
	onFence    func()
	// onHandOver is called before the database is stopped.
	onHandOver func()
}

func newDB() *fakeDB {
	return &fakeDB{exits: make(chan engine.Exit, 4), st: engine.State{
		Data: engine.DataPresent, SystemID: "s-1", Position: engine.Position{Timeline: 1, Offset: 10},
	}}
}

func (d *fakeDB) run(call string, role engine.Role, commits engine.Commits) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.calls = append(d.calls, call)
	if !d.st.Running {
		d.runs++
	}
	d.st.Running, d.st.Role, d.st.Commits, d.st.Run = true, role, commits, fmt.Sprint("run", d.runs)
	d.st.Following, d.st.Promotable = role == engine.RoleMirror, role == engine.RoleMirror
	d.st.Mirror = engine.MirrorStatus{Attached: role == engine.RolePrimary, Flushed: d.st.Position}
	return nil
}

func (d *fakeDB) halt(call string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.calls = append(d.calls, call)
	if call == "fence" {
		d.fenced = append(d.fenced, time.Now())
	}
	d.st.Running, d.st.Role, d.st.Commits, d.st.Run = false, engine.RoleNone, engine.CommitsUnknown, ""
	d.st.Following, d.st.Mirror = false, engine.MirrorStatus{}
	return nil
}

func (d *fakeDB) Kind() string              { return "fake" }
func (d *fakeDB) Address() string           { return "here:5432" }
func (d *fakeDB) Exits() <-chan engine.Exit { return d.exits }
func (d *fakeDB) Observe(context.Context) (engine.State, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.onObserve != nil {
		d.onObserve()
	}
	return d.st, d.observeErr
}
func (d *fakeDB) failHealthChecks(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.observeErr = err
}
func (d *fakeDB) Follow(ctx context.Context, _ engine.Peer, _ func(engine.Progress)) error {
	if d.onFollow != nil {
		return d.onFollow(ctx)
	}
	return d.run("follow", engine.RoleMirror, engine.CommitsUnknown)
}
func (d *fakeDB) Promote(context.Context, engine.Peer) error {
	return d.run("promote", engine.RolePrimary, engine.CommitsHeld)
}
func (d *fakeDB) HoldCommits(context.Context, engine.Peer) error {
	return d.run("hold", engine.RolePrimary, engine.CommitsHeld)
}
func (d *fakeDB) ReleaseCommits(context.Context) error {
	return d.run("alone", engine.RolePrimary, engine.CommitsAlone)
}
func (d *fakeDB) HandOver(context.Context, engine.Peer) (engine.Handover, error) {
	if d.onHandOver != nil {
		d.onHandOver()
	}
	return engine.Handover{MirrorHasEverything: true}, d.halt("hand over")
}
func (d *fakeDB) Stop(context.Context) error { return d.halt("stop") }
func (d *fakeDB) Fence(context.Context) error {
	if d.onFence != nil {
		d.onFence()
	}
	return d.halt("fence")
}
func (d *fakeDB) LetGo(context.Context) error { return nil }
func (d *fakeDB) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed++
	return nil
}

func (d *fakeDB) currentRole() engine.Role {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.st.Role
}

// fenceStats returns the number of fences and the time of the last.
func (d *fakeDB) fenceStats() (int, time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.fenced) == 0 {
		return 0, time.Time{}
	}
	return len(d.fenced), d.fenced[len(d.fenced)-1]
}

func (d *fakeDB) countCalls(call string) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := 0
	for _, c := range d.calls {
		if c == call {
			n++
		}
	}
	return n
}

// untilCut simulates a database operation that runs until it is canceled.
func untilCut(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// partnerAddr is the address that every name resolves to.
var partnerAddr = netip.MustParseAddr("192.0.2.2")

// testHost is an agent and its database. The directories survive agent restarts.
type testHost struct {
	w          *world
	name       string
	state, run string
	tls        identity.Files
	log        *slog.Logger // nil: the test's own, if it is verbose
	db         *fakeDB
	kernel     *fakeKernel                    // nil: none
	customize  func(*config.Config, *Options) // may be nil
	agent      *Agent
	cancel     context.CancelFunc
	ended      chan error
}

func (w *world) newHost(name string) *testHost {
	dir := w.t.TempDir()
	h := &testHost{w: w, name: name, state: filepath.Join(dir, "state"), run: filepath.Join(dir, "run"), db: newDB()}
	if w.house != nil {
		h.tls = w.house.Files(identity.Identity{Kind: identity.Host, Name: name}, 24*time.Hour)
	}
	return h
}

// start starts the agent, or starts it again.
func (h *testHost) start() {
	h.w.t.Helper()
	c := config.Default()
	c.Insecure, c.TLS = h.w.house == nil, h.tls
	c.Fence = config.Fence{} // in virtual time there is no kernel
	c.Host, c.StateDir, c.RunDir, c.HTTP.Listen = h.name, h.state, h.run, h.name+":7413"
	c.Link = config.Listen{Listen: h.name + ":7412", Advertise: h.name + ":7412"}
	c.Instances = []config.Instance{{Name: "main", Engine: config.EngineDemo}}
	c.Instances[0].Demo.Listen = "192.0.2.1:5432"
	for _, n := range h.w.nodes {
		c.Witness.Endpoints = append(c.Witness.Endpoints, n.name)
	}
	if h.kernel != nil {
		c.Fence = config.Fence{Level: config.FenceAuto, Table: "test", MirrorReads: true}
	}
	logger := h.log
	if logger == nil && testing.Verbose() {
		logger = slog.New(slog.NewTextHandler(h.w.t.Output(), nil)).With("host", h.name)
	}
	options := Options{
		Clock: h.w.clock, Dial: h.w.dial, Listen: h.w.listen, Logger: logger,
		Engines: map[string]engine.Engine{"main": h.db}, Kernel: h.kernel.open, StartGuard: startEchoGuard,
		Lookup: func(context.Context, string) ([]netip.Addr, error) { return []netip.Addr{partnerAddr}, nil },
	}
	if h.customize != nil {
		h.customize(&c, &options)
	}
	var err error
	h.agent, err = New(c, options)
	if err != nil {
		h.w.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(h.w.t.Context())
	h.cancel, h.ended = cancel, make(chan error, 1)
	go func() { h.ended <- h.agent.Run(ctx) }()
}

// stop acts like SIGTERM.
func (h *testHost) stop() {
	h.w.t.Helper()
	h.cancel()
	if err := <-h.ended; err != nil {
		h.w.t.Errorf("agent of %s: %v", h.name, err)
	}
}

// blockWrites makes a file impossible to replace, for root too.
func blockWrites(t *testing.T, dir, name string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Join(dir, name+".new"), 0o700); err != nil {
		t.Fatal(err)
	}
}

// inBubble runs a test in virtual time.
func inBubble(t *testing.T, nodes int, test func(t *testing.T, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newWorld(t, nodes, nil)) })
}

// inSafeBubble is the same with certificates.
func inSafeBubble(t *testing.T, nodes int, test func(t *testing.T, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		house := identitytest.New(t, "house")
		test(t, newWorld(t, nodes, &house))
	})
}
