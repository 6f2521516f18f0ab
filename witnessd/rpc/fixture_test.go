package rpc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// bench is a leader for fuzz targets: a real server, ledger and rules, and a term that carries everything out at
// once. Each input begins with the same pairs.
type bench struct {
	*Server
	conn  *grpc.ClientConn
	term  *quickTerm
	image []byte
}

func newBench(f testing.TB) *bench {
	f.Helper()
	c := &quickTerm{ledger: ledger.New(), done: make(chan struct{})}
	b := &bench{term: c}
	b.Server = New(c.serverOptions())
	l := bufconn.Listen(1 << 20)
	served := make(chan error, 1)
	go func() { served <- b.Serve(context.Background(), l) }()
	conn, err := grpc.NewClient("passthrough:///n1", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() {
		_ = conn.Close()
		b.Stop()
		if err := <-served; err != nil {
			f.Error(err)
		}
	})
	b.conn = conn
	b.image = c.seedPairs(f)
	return b
}

// serverOptions returns the options of a node that leads the term c.
func (c *quickTerm) serverOptions() Options {
	// Each clock reading advances a second, so that the fuzzer does not hit rate limits.
	var clockReads atomic.Int64
	return Options{
		Node: "n1", Version: "test", Leading: c.currentTerm, Group: quickGroup{c}, Ledger: c.ledger,
		Known: []ledger.Node{{ID: "n1", RaftAddress: "n1:7400", APIAddress: "n1:7401"}},
		Dial:  dialOnlyN4, Wall: func() int64 { return 1_700_000_000_000 },
		Uptime: func() time.Duration { return time.Duration(clockReads.Add(1)) * time.Second },
	}
}

// dialOnlyN4 is a network on which only the node n4 answers.
func dialOnlyN4(_ context.Context, address string) (net.Conn, error) {
	if address != "n4:7401" {
		return nil, errors.New("connection refused")
	}
	here, there := net.Pipe()
	_ = there.Close()
	return here, nil
}

// reset restores the initial pairs.
func (b *bench) reset(t *testing.T) {
	t.Helper()
	b.term.mu.Lock()
	defer b.term.mu.Unlock()
	b.term.watches = make(map[pair.ID]pair.Watch)
	if err := b.term.ledger.Restore(bytes.NewReader(b.image)); err != nil {
		t.Fatal(err)
	}
}

// quickTerm decides by the real rules, without a log and without waiting.
type quickTerm struct {
	ledger *ledger.Ledger
	done   chan struct{}

	mu      sync.Mutex
	watches map[pair.ID]pair.Watch
}

const quickNow = pair.Instant(time.Hour)

// seedPairs makes a pair in each stage and a cluster, and returns the ledger's image.
func (c *quickTerm) seedPairs(f testing.TB) []byte {
	c.watches = make(map[pair.ID]pair.Watch)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range []string{"sales", "forming", "gone", "busy", "copies"} {
		spec := pair.Create{Name: name, Primary: "a", Mode: pair.ModeAutomatic, Policy: pair.DefaultPolicy(),
			Members: [2]pair.Member{{Host: "a", Instance: name}, {Host: "b", Instance: name}}}
		id := pair.ID("id-" + name)
		bodies := []pair.Body{spec, pair.Begin{}, pair.Arm{Host: "a"}}
		switch name {
		case "forming":
			bodies = bodies[:1]
		case "gone":
			bodies = []pair.Body{spec, pair.Remove{Cause: "test"}}
		case "copies":
			spec.Primary, spec.Members[0].Host, spec.Members[1].Host = "x", "x", "y"
			bodies = []pair.Body{spec, pair.Begin{},
				pair.SetReplica{Replica: pair.Replica{Member: pair.Member{Host: "c", Instance: name}}}}
		case "busy":
			bodies = append(bodies, pair.StartProcedure{Procedure: pair.Procedure{ID: "p1", Kind: pair.KindSwitchover,
				Step: pair.StepRelease, Epoch: 1, Target: "b", Timeout: time.Minute}})
		}
		for _, body := range bodies {
			if r := c.applyCommand(id, body); r.Refusal != nil {
				f.Fatal(r.Refusal)
			}
		}
	}
	c.seedCluster(f)
	var image bytes.Buffer
	write, err := c.ledger.Snapshot()
	if err == nil {
		err = write(&image)
	}
	if err != nil {
		f.Fatal(err)
	}
	return image.Bytes()
}

func (c *quickTerm) applyCommand(id pair.ID, body pair.Body) ledger.Result {
	revision := c.ledger.FirstRevision()
	if r, ok := c.ledger.Pair(id); ok {
		revision = r.Revision
	}
	entry := ledger.EncodeCommand(pair.Command{Pair: id, Revision: revision, Term: 1, At: 1_700_000_000_000, Body: body})
	return c.ledger.Apply(c.ledger.AppliedIndex()+1, 1, entry).(ledger.Result)
}

// raiseLevel enables the features of all format levels.
func (c *quickTerm) raiseLevel() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ledger.Apply(c.ledger.AppliedIndex()+1, 1, ledger.EncodeRaise(ledger.Level))
}

func (c *quickTerm) currentTerm() (Term, <-chan struct{}) { return c, c.done }

func (c *quickTerm) Done() <-chan struct{} { return c.done }

func (c *quickTerm) findPair(nameOrID string) (pair.Record, error) {
	if r, ok := c.ledger.PairByName(nameOrID); ok {
		return r, nil
	}
	if r, ok := c.ledger.Pair(pair.ID(nameOrID)); ok {
		return r, nil
	}
	return pair.Record{}, leader.ErrUnknownPair
}

func (c *quickTerm) snapshotPair(r pair.Record) leader.PairSnapshot {
	w, ok := c.watches[r.ID]
	if !ok {
		w = pair.NewWatch(r, 1, quickNow)
	}
	return leader.PairSnapshot{Record: r, Watch: w, Now: quickNow}
}

// stepPair runs pair.Step and executes its actions. It returns the last answer and reply.
func (c *quickTerm) stepPair(r pair.Record, ev pair.Event) (answer pair.Answer, reply *pair.Reply, after pair.Record) {
	after = r
	w, actions := pair.Step(r, c.snapshotPair(r).Watch, ev, quickNow)
	c.watches[r.ID] = w
	for _, action := range actions {
		switch act := action.(type) {
		case pair.Answer:
			answer = act
		case pair.Reply:
			reply = &act
		case pair.Propose:
			result := c.applyCommand(r.ID, act.Command.Body)
			reply = &pair.Reply{Token: act.Token, Refusal: result.Refusal}
			ended := pair.Event(pair.Dropped{})
			if result.Refusal == nil {
				ended = pair.Applied{Before: r, Body: act.Command.Body}
			}
			after = result.Record
			c.watches[r.ID], _ = pair.Step(after, w, ended, quickNow)
			// Ignore follow-up actions: one command per event is enough.
			c.watches[r.ID], _ = pair.Step(after, c.watches[r.ID], pair.Dropped{}, quickNow)
		}
	}
	return answer, reply, after
}

func (c *quickTerm) Ask(_ context.Context, ask leader.AdminRequest) (leader.Reply, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, err := c.findPair(ask.Pair)
	if err != nil {
		return leader.Reply{}, err
	}
	_, reply, after := c.stepPair(r, pair.AdminCall{Token: 1, Revision: ask.Revision, Epoch: ask.Epoch, Request: ask.Request})
	if reply.Refusal != nil {
		return leader.Reply{}, reply.Refusal
	}
	return leader.Reply{Live: c.snapshotPair(after), Procedure: "p"}, nil
}

func (c *quickTerm) Create(_ context.Context, spec pair.Create) (leader.Reply, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if bad := pair.CheckSpec(spec); bad != nil {
		return leader.Reply{}, bad
	}
	result := c.applyCommand(pair.ID("id-"+spec.Name), spec)
	if result.Refusal != nil {
		return leader.Reply{}, result.Refusal
	}
	return leader.Reply{Live: c.snapshotPair(result.Record), Created: true}, nil
}

func (c *quickTerm) ReadPairs(_ context.Context, nameOrID string) ([]leader.PairSnapshot, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if nameOrID != "" {
		r, err := c.findPair(nameOrID)
		return []leader.PairSnapshot{c.snapshotPair(r)}, err
	}
	var all []leader.PairSnapshot
	for _, r := range c.ledger.Pairs() {
		all = append(all, c.snapshotPair(r))
	}
	return all, nil
}

func (*quickTerm) Present(context.Context) (map[pair.HostID]bool, error) {
	return map[pair.HostID]bool{"a": true, "b": true}, nil
}

// Join admits every agent.
func (c *quickTerm) Join(agent leader.Agent, out leader.Sender) leader.Session {
	return quickSession{c, agent, out}
}

type quickSession struct {
	term  *quickTerm
	agent leader.Agent
	out   leader.Sender
}

func (quickSession) Leave() {}

func (s quickSession) Heartbeat(hb leader.Heartbeat) bool {
	s.term.mu.Lock()
	defer s.term.mu.Unlock()
	a := leader.Answer{Sequence: hb.Sequence, Term: 1}
	for _, sent := range hb.Reports {
		r, err := s.term.findPair(string(sent.Pair))
		if _, member := r.Host(s.agent.Host); err != nil || !member {
			a.Removed = append(a.Removed, sent.Pair)
			continue
		}
		report := sent.State
		report.Host, report.Member.Host, report.Start = s.agent.Host, s.agent.Host, s.agent.Start
		report.Sequence, report.TermHeard = hb.Sequence, hb.TermHeard
		_, _, r = s.term.stepPair(r, &pair.ReportReceived{Report: report, Receipt: quickNow})
		answer, _, r := s.term.stepPair(r, pair.Confirmed{Host: s.agent.Host, Receipt: quickNow, AskLease: report.AskLease})
		a.Pairs = append(a.Pairs, leader.PairAnswer{Record: &r, Lease: answer.Lease, Refused: answer.Refused, Mute: answer.Mute})
	}
	a.Cluster = s.answerCluster(hb)
	s.out.Answer(a)
	return true
}

// quickGroup is a one-node group that accepts every valid change.
type quickGroup struct{ term *quickTerm }

// Leader returns another node, so that a transfer succeeds immediately.
func (quickGroup) Leader() string { return "n2" }

func (quickGroup) LeaderChanged() <-chan struct{} { return nil }

func (quickGroup) Status() Status {
	return Status{Term: 1, Members: []Member{{ID: "n1", RaftAddress: "n1:7400", Voter: true}}}
}

func (quickGroup) Read(context.Context) error { return nil }

func (quickGroup) AddNode(context.Context, ledger.Node) error { return nil }

func (quickGroup) RemoveNode(_ context.Context, id string) error {
	if id != "n1" {
		return &pair.Refusal{Reason: "UNKNOWN_NODE", Detail: "there is no node " + id}
	}
	return nil
}

func (quickGroup) Transfer(_ context.Context, to string) error {
	if !slices.Contains([]string{"", "n1", "n2"}, to) {
		return errors.New("no node " + to)
	}
	return nil
}

func (g quickGroup) Record(context.Context, []byte) error { return nil }

func (g quickGroup) Backup(_ context.Context, w io.Writer) error {
	write, err := g.term.ledger.Snapshot()
	if err != nil {
		return err
	}
	return write(w)
}
