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

	l, err := w.net.Host("n4").Listen(7501)
	if err != nil {
		w.t.Fatal(err)
	}
	api, levels := grpc.NewServer(), health.NewServer()
	levels.SetServingStatus(fmt.Sprint("witnesslog.v1.level.", ledger.Level-1), healthv1.HealthCheckResponse_SERVING)
	healthv1.RegisterHealthServer(api, levels)
	go func() { _ = api.Serve(l) }()
	w.t.Cleanup(api.Stop)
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
