package raftstore_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/test/fake/raftstoretest"
)

// listMachine is the state machine of these tests. It keeps every entry, in order.
type listMachine struct {
	mu  sync.Mutex
	all []string
}

func (m *listMachine) Apply(_, _ uint64, data []byte) any {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.all = append(m.all, string(data))
	return len(m.all)
}

func (m *listMachine) Snapshot() (func(io.Writer) error, error) {
	all := m.read()
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(all) }, nil
}

func (m *listMachine) Restore(r io.Reader) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.all = nil
	return json.NewDecoder(r).Decode(&m.all)
}

func (m *listMachine) read() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.all)
}

// node is one member, with its recorded faults.
type node struct {
	*raftstore.Store
	id      string
	disk    *raftstoretest.Disk
	machine *listMachine
	options raftstore.Options
	faults  chan fault
}

type fault struct {
	err error
	at  time.Time
}

// group is a set of nodes on one network. Create it inside a synctest bubble.
type group struct {
	t       *testing.T
	network *raftstoretest.Network
	nodes   map[string]*node

	supervised bool // nodes run Supervise
}

// newGroup starts a group with the named nodes as voters.
func newGroup(t *testing.T, ids ...string) *group {
	t.Helper()
	g := &group{t: t, network: raftstoretest.NewNetwork(), nodes: make(map[string]*node)}
	var first []raftstore.Server
	for _, id := range ids {
		first = append(first, testServer(id))
	}
	for _, id := range ids {
		g.addNode(id, func(o *raftstore.Options) { o.Bootstrap = first })
	}
	t.Cleanup(func() {
		g.network.HealAll()
		for _, n := range g.nodes {
			n.disk.Resume()
			g.stopNode(n.id)
		}
	})
	return g
}

func testServer(id string) raftstore.Server { return raftstore.Server{ID: id, Address: id + ":1"} }

// addNode starts a new node.
func (g *group) addNode(id string, change func(*raftstore.Options)) *node {
	g.t.Helper()
	n := &node{id: id, disk: raftstoretest.NewDisk(), faults: make(chan fault, 1)}
	n.options = raftstore.Options{
		ID:      id,
		OnFault: func(err error) { n.faults <- fault{err, time.Now()} },
	}
	if change != nil {
		change(&n.options)
	}
	g.nodes[id] = n
	g.startNode(id)
	return n
}

// startNode starts a node on its existing disk.
func (g *group) startNode(id string) *node {
	g.t.Helper()
	n := g.nodes[id]
	n.machine = &listMachine{}
	stream, err := g.network.Host(id).Stream(1)
	if err != nil {
		g.t.Fatal(err)
	}
	o := n.options
	o.Machine, o.Stream = n.machine, stream
	if o.Dir == "" {
		o.Stores = n.disk.Stores()
	}
	if n.Store, err = raftstore.Open(o); err != nil {
		g.t.Fatalf("open %s: %v", id, err)
	}
	if g.supervised {
		go n.Supervise(g.t.Context())
	}
	return n
}

func (g *group) stopNode(id string) {
	g.t.Helper()
	if err := g.nodes[id].Close(); err != nil {
		g.t.Errorf("close %s: %v", id, err)
	}
}

// awaitLeader waits for a confirmed leader other than the named nodes.
func (g *group) awaitLeader(not ...string) *node {
	g.t.Helper()
	for range 1000 {
		for _, n := range g.nodes {
			if slices.Contains(not, n.id) || n.State() != raftstore.Leader {
				continue
			}
			ctx, cancel := context.WithTimeout(g.t.Context(), time.Second)
			err := n.Read(ctx)
			cancel()
			if err == nil {
				return n
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	g.t.Fatal("no leader in ten seconds")
	return nil
}

// followersOf returns the other nodes, in the order of their names.
func (g *group) followersOf(leader *node) []*node {
	var all []*node
	for _, n := range g.nodes {
		if n != leader {
			all = append(all, n)
		}
	}
	slices.SortFunc(all, func(a, b *node) int { return bytes.Compare([]byte(a.id), []byte(b.id)) })
	return all
}

// cutLinks cuts both directions between one node and others.
func (g *group) cutLinks(one *node, others ...*node) {
	for _, o := range others {
		g.network.CutBoth(one.id, o.id)
	}
}

// propose proposes entries and fails the test if one is not accepted.
func (g *group) propose(n *node, entries ...string) {
	g.t.Helper()
	for _, e := range entries {
		if _, err := n.Propose(g.t.Context(), []byte(e)); err != nil {
			g.t.Fatalf("propose %q on %s: %v", e, n.id, err)
		}
	}
}

// awaitSettled waits until the nodes have all of want, and nothing else.
func (g *group) awaitSettled(want []string, nodes ...*node) {
	g.t.Helper()
	g.waitUntil(func() bool {
		return !slices.ContainsFunc(nodes, func(n *node) bool { return !slices.Equal(n.machine.read(), want) })
	}, func() string {
		text := fmt.Sprintf("want %d entries", len(want))
		for _, n := range nodes {
			text += fmt.Sprintf(", %s has %d", n.id, len(n.machine.read()))
		}
		return text
	})
}

// finalEntries proposes a last entry, waits until every node has it, and returns their entries.
func (g *group) finalEntries() []string {
	g.t.Helper()
	l := g.awaitLeader()
	g.propose(l, "last")
	state := l.machine.read()
	g.awaitSettled(state, slices.Collect(maps.Values(g.nodes))...)
	return state
}

func (g *group) waitUntil(until func() bool, what func() string) {
	g.t.Helper()
	for range 3000 {
		if until() {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	g.t.Fatal(what())
}

func (g *group) noFaults() {
	g.t.Helper()
	for _, n := range g.nodes {
		select {
		case f := <-n.faults:
			g.t.Errorf("%s: %v", n.id, f.err)
		default:
		}
	}
}

func numberedEntries(n int) []string {
	var all []string
	for i := range n {
		all = append(all, fmt.Sprint("entry ", i))
	}
	return all
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got error %v, want %v", err, want)
	}
}
