package whole

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/test/fake/raftstoretest"
	"github.com/witnessd/witnessd/witnessd"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	raftPort = 7400
	apiPort  = 7401
)

// node is one witness machine: its disk and, if running, its process.
type node struct {
	w     *world
	id    string
	disk  *raftstoretest.Disk
	clock time.Duration          // its clock's reading at the start of the test
	voted func(candidate string) // called for each saved vote; may be nil
	proc  *process
}

// process is one run of a node. A dead process can neither send nor receive.
type process struct {
	*raftstoretest.Stream
	host  *raftstoretest.Host
	api   net.Listener
	dead  atomic.Bool
	stop  context.CancelFunc
	ended chan error
}

// Dial opens the process's Raft connections to other nodes.
func (p *process) Dial(to string, timeout time.Duration) (net.Conn, error) {
	if p.dead.Load() {
		return nil, syscall.ECONNREFUSED
	}
	return p.Stream.Dial(to, timeout)
}

func (p *process) dialAPI(ctx context.Context, to string) (net.Conn, error) {
	if p.dead.Load() {
		return nil, syscall.ECONNREFUSED
	}
	return dial(ctx, p.host, to)
}

func (w *world) newNode(id string, clock time.Duration) *node {
	n := &node{w: w, id: id, disk: raftstoretest.NewDisk(), clock: clock}
	w.nodes = append(w.nodes, n)
	return n
}

// run starts the node's process.
func (n *node) run() {
	w := n.w
	host := w.net.Host(n.id)
	stream, err := host.Stream(raftPort)
	if err != nil {
		w.t.Fatal(err)
	}
	api, err := host.Listen(apiPort)
	if err != nil {
		w.t.Fatal(err)
	}
	p := &process{Stream: stream, host: host, api: api, ended: make(chan error, 1)}
	c := witnessd.DefaultConfig()
	c.Insecure = true // the network is in memory
	c.Node = n.id
	for _, other := range w.nodes {
		c.Nodes = append(c.Nodes, witnessd.NodeConfig{ID: other.id, Raft: other.id + ":7400", API: other.id + ":7401"})
	}
	c.Raft.Advertise, c.API.Advertise = n.id+":7400", n.id+":7401"
	stores := n.disk.Stores()
	stores.Stable = voteRecorder{raftstoreStable: stores.Stable, n: n}
	running, err := witnessd.New(c, witnessd.Options{
		Log: w.logger(n.id), Version: "test", Stream: p, API: api, DialAPI: p.dialAPI, Stores: stores,
		Clock: func() pair.Instant { return pair.Instant(n.clock + w.now()) },
		OnFault: func(err error) {
			if !p.dead.Load() {
				w.t.Errorf("node %s: %v", n.id, err)
			}
		},
	})
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	p.stop, n.proc = stop, p
	go func() { p.ended <- running.Run(ctx) }()
	w.logf("node %s runs", n.id)
}

// kill acts like kill -9: leadership is not transferred, and connections break immediately.
func (n *node) kill() {
	p := n.proc
	p.dead.Store(true)
	_ = p.Stream.Close()
	_ = p.api.Close()
	n.w.net.Reset(n.id)
	p.stop()
	n.w.logf("node %s killed", n.id)
}

// losePower simulates a power loss: peers are not notified.
func (n *node) losePower() {
	n.w.net.Isolate(n.id)
	n.kill()
}

// waitForExit waits until a killed process has fully stopped and released the disk.
func (n *node) waitForExit() {
	if p := n.proc; p != nil {
		if err := <-p.ended; err != nil && !p.dead.Load() {
			n.w.t.Errorf("node %s: %v", n.id, err)
		}
		n.proc = nil
	}
}

// start restarts the node after kill or losePower.
func (n *node) start() {
	n.waitForExit()
	n.w.net.Reset(n.id)
	n.w.net.Rejoin(n.id)
	n.run()
}

func (n *node) isAlive() bool { return n.proc != nil && !n.proc.dead.Load() }

// voteRecorder reports the votes that a node persists.
type voteRecorder struct {
	raftstoreStable
	n *node
}

// raftstoreStable is the store for terms and votes in raftstore.Stores.
type raftstoreStable = interface {
	Set(key, value []byte) error
	Get(key []byte) ([]byte, error)
	SetUint64(key []byte, value uint64) error
	GetUint64(key []byte) (uint64, error)
}

// Set stores a value, and reports the candidate if it is a vote.
func (v voteRecorder) Set(key, value []byte) error {
	err := v.raftstoreStable.Set(key, value)
	if voted := v.n.voted; err == nil && voted != nil && string(key) == "LastVoteCand" {
		voted(string(value))
	}
	return err
}

// dial connects for gRPC, and closes the read side as soon as a write fails. Otherwise gRPC would retry in a busy
// loop until its reader noticed, and virtual time would never advance.
func dial(ctx context.Context, from *raftstoretest.Host, to string) (net.Conn, error) {
	conn, err := from.Dial(ctx, to)
	if err != nil {
		return nil, err
	}
	return failFastConn{conn}, nil
}

type failFastConn struct{ net.Conn }

// Write closes the connection if the write fails.
func (c failFastConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		_ = c.Close()
	}
	return n, err
}

// conn is an operator's connection to a node.
func (w *world) conn(id string) *grpc.ClientConn {
	if w.conns[id] == nil {
		conn, err := grpc.NewClient("passthrough:///"+id+":7401",
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) {
				return dial(ctx, w.net.Host("operator"), to)
			}))
		if err != nil {
			w.t.Fatal(err)
		}
		w.conns[id] = conn
	}
	return w.conns[id]
}

func (w *world) admin(id string) witnessv1.AdminServiceClient {
	return witnessv1.NewAdminServiceClient(w.conn(id))
}

// currentLeader returns the node that the others follow, or nil.
func (w *world) currentLeader() *node {
	for _, n := range w.nodes {
		if !n.isAlive() {
			continue
		}
		ctx, cancel := context.WithTimeout(w.t.Context(), 100*time.Millisecond)
		st, err := witnessv1.NewWitnessServiceClient(w.conn(n.id)).GetStatus(ctx,
			&witnessv1.GetStatusRequest{Local: true})
		cancel()
		if err == nil && st.GetLeader() == n.id && st.GetReady() {
			return n
		}
	}
	return nil
}

// waitForLeader waits for a leader.
func (w *world) waitForLeader() *node {
	w.t.Helper()
	var n *node
	w.waitUntil("there is a leader", 5*time.Second, func() bool {
		n = w.currentLeader()
		return n != nil
	})
	return n
}

// liveFollowers returns the running nodes other than the leader.
func (w *world) liveFollowers() []*node {
	w.t.Helper()
	leader := w.waitForLeader()
	var rest []*node
	for _, n := range w.nodes {
		if n != leader && n.isAlive() {
			rest = append(rest, n)
		}
	}
	return rest
}

var _ raftstore.StreamLayer = (*process)(nil)
