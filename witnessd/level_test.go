package witnessd_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/raftstoretest"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

// startOlderNode starts the empty node n4, and returns a request that adds it with the API of the previous release.
func (w *world) startOlderNode() *witnessv1.AddNodeRequest {
	joining := w.nodeConfig("n4")
	joining.Nodes = nil
	w.disks["n4"] = raftstoretest.NewDisk()
	w.run("n4", joining)

	w.serveLevel("n4", ledger.Level-1)
	return &witnessv1.AddNodeRequest{Id: "n4", RaftAddress: "n4:7400", ApiAddress: "n4:7501"}
}

// TestOlderNodeIsRefused: an older node would get a vote and then exit, which costs a one-node witness its quorum.
func TestOlderNodeIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		w.waitLeader()
		add := w.startOlderNode()
		time.Sleep(time.Second)
		_, err := w.witnessClient("n1").AddNode(t.Context(), add)
		wantReason(t, err, "GROUP_CHANGE")
		if !strings.Contains(fmt.Sprint(err), "upgrade witnessd on n4") {
			t.Errorf("refusal: %v", err)
		}

		// A mistyped address proves nothing about the release.
		for address, reason := range map[string]string{"n4:7400": "NODE_UNREACHABLE", "n1:7401": "GROUP_CHANGE"} {
			add.ApiAddress = address
			_, err = w.witnessClient("n1").AddNode(t.Context(), add)
			wantReason(t, err, reason)
		}
		if nodes := w.fullStatus("n1").GetNodes(); len(nodes) != 1 {
			t.Errorf("nodes after the refusals: %v", nodes)
		}
	})
}

// TestOlderNodeIsAddedDuringUpgrade: either the node is added or the level is raised, however the two overlap.
func TestOlderNodeIsAddedDuringUpgrade(t *testing.T) {
	need.Time(t)
	t.Parallel()
	for delay := time.Duration(0); delay < 3*time.Second; delay += 200 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			logged := &lines{}
			w := (&world{t: t, logs: slog.New(slog.NewTextHandler(logged, nil))}).startNodes("n1", "n2", "n3")
			w.blockAPIFromStart("n3")
			leader, add := w.waitLeader(), w.startOlderNode()
			time.Sleep(delay)
			w.net.HealAll()
			_, err := w.witnessClient(leader).AddNode(t.Context(), add)
			time.Sleep(5 * time.Second)
			if raised := logged.linesWith("raft log format upgraded") != nil; raised == (err == nil) {
				t.Errorf("after %v: level raised: %t; error of the addition: %v", delay, raised, err)
			}
		})
	}
}

// TestNewWitnessServesAtMinLevel: features up to release 0.5.0 wait for no node.
func TestNewWitnessServesAtMinLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := (&world{t: t}).startNodes("n1", "n2", "n3")
		w.blockAPIFromStart("n3")
		_, err := w.adminClient(w.waitLeader()).AddClusterNode(t.Context(),
			&witnessv1.AddClusterNodeRequest{Cluster: "c", Host: "a"})
		if err != nil {
			t.Errorf("while the API of n3 is unreachable: %v", err)
		}
	})
}

// serveLevel serves, at port 7501 of a node, the API of a release that reads only that level.
func (w *world) serveLevel(id string, level int) {
	l, err := w.net.Host(id).Listen(7501)
	if err != nil {
		w.t.Fatal(err)
	}
	api, levels := grpc.NewServer(), health.NewServer()
	levels.SetServingStatus(fmt.Sprint("witnesslog.v1.level.", level), healthv1.HealthCheckResponse_SERVING)
	healthv1.RegisterHealthServer(api, levels)
	go func() { _ = api.Serve(l) }()
	w.t.Cleanup(api.Stop)
}

// TestLeaderSparesMembersBefore050: the raise would stop them, so the leader names them and steps down instead.
func TestLeaderSparesMembersBefore050(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		logged := &lines{}
		w := (&world{t: t, logs: slog.New(slog.NewTextHandler(logged, nil))}).startNodes()
		w.onFault = func(error) {} // the APIs stop first, and then no leader can step down
		w.ids = []string{"n1", "n2", "n3"}
		for _, id := range w.ids { // whichever node leads takes the others for outdated
			w.serveLevel(id, ledger.MinLevel-1)
			c := w.withNewFile(w.nodeConfig(id))
			c.API.Advertise = id + ":7501"
			for i := range c.Nodes {
				c.Nodes[i].API = c.Nodes[i].ID + ":7501"
			}
			w.disks[id] = raftstoretest.NewDisk()
			w.run(id, c)
		}
		w.waitUntil("two leaders have stepped down", 30*time.Second, func() bool {
			return len(logged.linesWith("transferring leadership", "upgrade all nodes to 0.5.0 first")) >= 2
		})
	})
}
