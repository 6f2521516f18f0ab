package whole

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/raftstoretest"
)

// The default profile, which the pairs of these tests have.
const (
	heartbeat     = 500 * time.Millisecond
	leaseDuration = 3 * time.Second
	guard         = 300 * time.Millisecond
	mirrorTimeout = 2 * time.Second

	// agentTick and tick are the timer resolutions of an agent and of the leader.
	agentTick = 20 * time.Millisecond
	tick      = 25 * time.Millisecond
	// checkInterval is the agent's health check interval.
	checkInterval = 200 * time.Millisecond
	// writeInterval is how often a client writes.
	writeInterval = 20 * time.Millisecond
	// hop is the one-way network latency.
	hop = 200 * time.Microsecond
)

// world is the whole system in one bubble.
type world struct {
	t     *testing.T
	start time.Time
	net   *raftstoretest.Network
	nodes []*node
	hosts map[string]*host
	pairs []*commitChecker
	conns map[string]*grpc.ClientConn
	taps  bool     // whether traffic is captured
	dirs  []string // removed at the end

	clients     sync.WaitGroup
	stopClients chan struct{}

	mu        sync.Mutex // guards all databases and checkers
	timelines uint64
	faults    int

	logs   sync.Mutex
	trace  []string
	traced int // how many lines of it are kept; 0: all
	terms  []term
	onLog  func(on, line string) // called with each line that a node or an agent logs
}

// term records when a leader became active, after applying its term's first barrier.
type term struct {
	node string
	at   time.Duration
}

// newWorld starts three nodes. Every machine has a different clock offset.
func newWorld(t *testing.T) *world {
	w := &world{
		t: t, start: time.Now(), net: raftstoretest.NewNetwork(), hosts: map[string]*host{},
		conns: map[string]*grpc.ClientConn{}, taps: true, stopClients: make(chan struct{}),
	}
	w.net.SetLatency(hop)
	t.Cleanup(w.close)
	for i, id := range []string{"n1", "n2", "n3"} {
		w.newNode(id, time.Duration(3-i)*1000*time.Hour)
	}
	for _, n := range w.nodes {
		n.run()
	}
	return w
}

func (w *world) close() {
	close(w.stopClients)
	w.net.HealAll()
	for _, n := range w.nodes {
		n.disk.Resume()
	}
	for _, conn := range w.conns {
		_ = conn.Close()
	}
	for _, h := range w.hosts {
		h.stopAgent()
	}
	for _, n := range w.nodes {
		if n.proc != nil {
			n.proc.stop()
			n.waitForExit()
		}
	}
	for _, b := range w.pairs {
		for _, d := range b.copies {
			w.mu.Lock()
			d.stopProcess("the end")
			w.mu.Unlock()
			d.tasks.Wait()
		}
	}
	w.clients.Wait()
	for _, dir := range w.dirs {
		if err := os.RemoveAll(dir); err != nil {
			w.t.Error(err)
		}
	}
	if w.t.Failed() || os.Getenv("WITNESSD_TEST_LOG") != "" {
		w.t.Log("\n" + strings.Join(w.trace, "\n"))
	}
}

func (w *world) now() time.Duration { return time.Since(w.start) }

func (w *world) logf(format string, args ...any) {
	w.logs.Lock()
	defer w.logs.Unlock()
	if w.traced > 0 && len(w.trace) >= 2*w.traced {
		w.trace = append(w.trace[:0], w.trace[w.traced:]...)
	}
	w.trace = append(w.trace, fmt.Sprintf("%10.4f  ", w.now().Seconds())+fmt.Sprintf(format, args...))
}

// reportViolation records a violated guarantee. Only the first few are kept.
func (w *world) reportViolation(format string, args ...any) {
	if w.faults++; w.faults <= 3 {
		w.t.Errorf("%v: "+format, append([]any{w.now()}, args...)...)
	}
	w.logf("VIOLATION "+format, args...)
}

// logger writes into the trace, with all details when WITNESSD_TEST_LOG is set.
func (w *world) logger(on string) *slog.Logger {
	h := &traceHandler{w: w, on: on}
	if os.Getenv("WITNESSD_TEST_LOG") != "" {
		h.level = slog.LevelDebug
	}
	return slog.New(h)
}

// traceHandler puts what is logged into the world's trace.
type traceHandler struct {
	slog.Handler
	w     *world
	on    string
	level slog.Level
}

func (h *traceHandler) Enabled(_ context.Context, level slog.Level) bool { return level >= h.level }
func (h *traceHandler) WithAttrs([]slog.Attr) slog.Handler               { return h }
func (h *traceHandler) WithGroup(string) slog.Handler                    { return h }
func (h *traceHandler) Handle(_ context.Context, r slog.Record) error {
	var b strings.Builder
	r.Attrs(func(a slog.Attr) bool {
		fmt.Fprintf(&b, " %s=%v", a.Key, a.Value)
		return true
	})
	h.w.logf("%s: %s%s", h.on, r.Message, b.String())
	h.w.logs.Lock()
	onLog := h.w.onLog
	h.w.logs.Unlock()
	if onLog != nil {
		onLog(h.on, r.Message+b.String())
	}
	if r.Message == "leader term started" {
		h.w.logs.Lock()
		defer h.w.logs.Unlock()
		h.w.terms = append(h.w.terms, term{node: h.on, at: h.w.now()})
	}
	return nil
}

// waitUntil waits for something to become true.
func (w *world) waitUntil(what string, limit time.Duration, ok func() bool) {
	w.t.Helper()
	for start := time.Now(); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Since(start) > limit {
			w.t.Fatalf("not within %v: %s", limit, what)
		}
	}
}

// addPair creates a pair of instances of that name on two hosts; the first has the data.
func (w *world) addPair(name string, port int, primary, mirror *host) *commitChecker {
	b := &commitChecker{w: w, pair: name}
	for _, h := range []*host{primary, mirror} {
		d := w.newDatabase(b, h.name, port)
		h.names = append(h.names, name)
		h.dbs[name] = d
	}
	first := b.copies[0]
	w.mu.Lock()
	w.timelines++
	first.data, first.system, first.eras = true, "system of "+name, []era{{Timeline: w.timelines}}
	first.start()
	w.mu.Unlock()
	w.pairs = append(w.pairs, b)
	return b
}

// createPair creates a pair on the witness.
func (w *world) createPair(b *commitChecker) {
	w.t.Helper()
	var members []*witnessv1.Member
	for _, d := range b.copies {
		members = append(members, &witnessv1.Member{Host: d.name, Instance: b.pair})
	}
	_, err := w.admin(w.waitForLeader().id).CreatePair(w.t.Context(), &witnessv1.CreatePairRequest{
		Name: b.pair, Primary: b.copies[0].name, Members: members, By: "test",
	})
	if err != nil {
		w.t.Fatalf("create %s: %v", b.pair, err)
	}
}

// localRecord returns a pair from a node's own ledger, or nil if the node does not respond.
func (w *world) localRecord(by *node, name string) *witnessv1.Pair {
	ctx, cancel := context.WithTimeout(w.t.Context(), 100*time.Millisecond)
	defer cancel()
	r, err := w.admin(by.id).GetPair(ctx, &witnessv1.GetPairRequest{Pair: name, Stale: true})
	if err != nil {
		return nil
	}
	return r.GetPair()
}

// armedRecord returns the leader's record of a pair if it can fail over now, or else nil.
func (w *world) armedRecord(name string) *witnessv1.Pair {
	n := w.currentLeader()
	if n == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
	defer cancel()
	r, err := w.admin(n.id).GetPair(ctx, &witnessv1.GetPairRequest{Pair: name})
	p := r.GetPair()
	if err != nil || p.GetRight() != witnessv1.Right_RIGHT_LEASED || p.GetProcedure() != nil || !p.GetFailoverReady() {
		return nil
	}
	return p
}

// untilArmed waits until the pair's primary serves and its mirror could take over, and returns its record.
func (w *world) untilArmed(name string, limit time.Duration) *witnessv1.Pair {
	w.t.Helper()
	var p *witnessv1.Pair
	w.waitUntil(name+" is armed and serves", limit, func() bool {
		if p = w.armedRecord(name); p == nil {
			time.Sleep(50 * time.Millisecond) // Each attempt takes several RPCs.
		}
		return p != nil && w.hosts[p.GetPrimary()].dbs[name].isServing()
	})
	return p
}

// onePair is a world with the pair sales on the hosts a and b, armed, with clients that write.
func onePair(t *testing.T) (w *world, a, b *host) {
	t.Helper()
	w = newWorld(t)
	a, b = w.newHost("a", 10*time.Hour), w.newHost("b", 777*time.Hour)
	sales := w.addPair("sales", 5432, a, b)
	w.createPair(sales)
	a.startAgent()
	b.startAgent()
	sales.startClients(writeInterval, &w.clients, w.stopClients)
	w.untilArmed("sales", 20*time.Second)
	w.logf("armed")
	return w, a, b
}

// watchLog registers a function that is called synchronously with each log line.
func (w *world) watchLog(onLog func(on, line string)) {
	w.logs.Lock()
	defer w.logs.Unlock()
	w.onLog = onLog
}

// lastTerm returns when a node last became the active leader.
func (w *world) lastTerm() term {
	w.logs.Lock()
	defer w.logs.Unlock()
	return w.terms[len(w.terms)-1]
}
