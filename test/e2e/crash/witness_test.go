package crash

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

// witness is three nodes as processes, and a client of each.
type witness struct {
	*lab.Fleet
	clients []client
	terms   map[string]uint64 // the highest that each node has reported
}

type client struct {
	node    *lab.Node
	conn    *grpc.ClientConn
	admin   witnessv1.AdminServiceClient
	witness witnessv1.WitnessServiceClient
}

// startWitness starts three nodes, and for each of the named pairs two hosts with real agents and databases.
func startWitness(ctx context.Context, t *testing.T, pairs ...string) *witness {
	t.Helper()
	f, err := lab.Start(ctx, lab.Options{Engine: "demo", Pairs: pairs})
	if err != nil {
		t.Fatal(err)
	}
	w := &witness{Fleet: f, terms: map[string]uint64{}}
	t.Cleanup(func() {
		if t.Failed() {
			for _, n := range f.Nodes {
				t.Logf("log of %s ends:\n%s", n.ID, n.Logs(40))
			}
		}
		for _, c := range w.clients {
			_ = c.conn.Close()
		}
		f.Close()
	})
	for _, n := range f.Nodes {
		// A killed node restarts quickly, so gRPC's default backoff would be too long.
		conn, err := grpc.NewClient("passthrough:///"+n.API, grpc.WithTransportCredentials(f.Credentials()),
			grpc.WithConnectParams(grpc.ConnectParams{
				Backoff: backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1, MaxDelay: 20 * time.Millisecond},
			}))
		if err != nil {
			t.Fatal(err)
		}
		w.clients = append(w.clients, client{
			n, conn, witnessv1.NewAdminServiceClient(conn), witnessv1.NewWitnessServiceClient(conn),
		})
	}
	return w
}

// call calls an arbitrary node.
func (w *witness) call(ctx context.Context, rng *rand.Rand, ask func(context.Context, client) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return ask(ctx, w.clients[rng.IntN(len(w.clients))])
}

// waitOpen waits until a started node has opened its store and responds, and checks that its term has not gone
// back.
func (w *witness) waitOpen(ctx context.Context, c client) error {
	var status *witnessv1.GetStatusResponse
	err := testenv.PollEvery(ctx, 10*time.Millisecond, recoveryTimeout, func() (err error) {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		status, err = c.witness.GetStatus(attempt, &witnessv1.GetStatusRequest{Local: true})
		return err
	})
	if err != nil {
		return fmt.Errorf("node %s has not answered: %w; its log ends:\n%s", c.node.ID, err, c.node.Logs(20))
	}
	had := w.terms[c.node.ID]
	w.terms[c.node.ID] = max(had, status.GetTerm())
	return testenv.Want(status.GetTerm() >= had, "node %s is in term %d, and was in term %d",
		c.node.ID, status.GetTerm(), had)
}

// view is one node's local state.
type view struct {
	index  uint64
	pairs  map[string]*witnessv1.Pair
	events []*witnessv1.Event
}

func (c client) readView(ctx context.Context) (view, error) {
	r, err := c.admin.ListPairs(ctx, &witnessv1.ListPairsRequest{Stale: true})
	if err != nil {
		return view{}, err
	}
	v := view{index: r.GetAsOf().GetIndex(), pairs: map[string]*witnessv1.Pair{}}
	for _, p := range r.GetPairs() {
		p.AsOf = nil
		v.pairs[p.GetName()] = p
	}
	history, err := c.admin.ListEvents(ctx, &witnessv1.ListEventsRequest{Limit: 1000})
	v.events = history.GetEvents()
	return v, err
}

// takeBackup takes a backup through one node.
func (c client) takeBackup(ctx context.Context) ([]byte, error) {
	stream, err := c.witness.Snapshot(ctx, &witnessv1.SnapshotRequest{})
	if err != nil {
		return nil, err
	}
	var file []byte
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return file, nil
		}
		if err != nil {
			return nil, err
		}
		file = append(file, part.GetChunk()...)
	}
}

// dataDir returns a node's data directory.
func (w *witness) dataDir(n *lab.Node) string { return filepath.Join(w.Dir(), n.ID, "data") }

// fatalLogLines returns the log lines that must not appear even after a crash.
func (w *witness) fatalLogLines() []string {
	var found []string
	for _, n := range w.Nodes {
		for line := range strings.SplitSeq(n.Logs(1<<20), "\n") {
			for _, word := range []string{"panic", "fatal error", "cannot continue", "damaged", "failed to restore"} {
				if strings.Contains(line, word) {
					found = append(found, n.ID+": "+line)
				}
			}
		}
	}
	return found
}
