package witnessd_test

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/raftstoretest"
	"github.com/witnessd/witnessd/test/need"
)

// metricValue reads one value from a node's /metrics.
func (w *world) metricValue(id, name string) float64 {
	w.t.Helper()
	v, there := seriesValue(w.scrapeMetrics(w.t, id), name)
	if !there {
		w.t.Fatalf("%s has no metric %s", id, name)
	}
	return v
}

// countRejections sums the rejections for a reason over all nodes.
func (w *world) countRejections(reason string) (n float64) {
	w.t.Helper()
	for id := range w.nodes {
		n += w.metricValue(id, `witnessd_turned_away_total{reason="`+reason+`"}`)
	}
	return n
}

// connectRaft connects to the Raft port with an identity. An error means that the node rejected it.
func (w *world) connectRaft(id string, as *identity.Keeper) (net.Conn, error) {
	w.t.Helper()
	raw, err := w.net.Host("client").Dial(w.t.Context(), id+":7400")
	if err != nil {
		w.t.Fatal(err)
	}
	// In TLS 1.3 the client completes the handshake first, and sees a rejection only on its first read.
	conn, err := as.Client(raw, 5*time.Second, func(identity.Identity) error { return nil })
	if err != nil {
		return nil, err
	}
	w.t.Cleanup(func() { _ = conn.Close() })
	return conn, waitClosed(conn, time.Second)
}

// waitClosed returns the error that closes an idle connection within the given time, or nil.
func waitClosed(c net.Conn, within time.Duration) error {
	_ = c.SetReadDeadline(time.Now().Add(within))
	_, err := c.Read(make([]byte, 1))
	if err != nil && strings.Contains(err.Error(), "timeout") {
		return nil
	}
	return fmt.Errorf("closed: %w", err)
}

// TestRaftTakesOnlyNodes: the Raft port accepts only nodes of this witness.
func TestRaftTakesOnlyNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := (&world{t: t, pki: newPKI(t, "house")}).startNodes("n1")
		w.waitLeader()
		node := identity.Identity{Kind: identity.Node, Name: "n9"}
		const day = 24 * time.Hour
		for _, c := range []struct {
			what   string
			who    identity.Identity
			of     *testPKI
			signed time.Duration // from now
			ok     bool
		}{
			{"a node", node, w.pki, 0, true},
			{"a host", identity.Identity{Kind: identity.Host, Name: "a"}, w.pki, 0, false},
			{"a user", identity.Identity{Kind: identity.User, Role: identity.Admin, Name: "ann"}, w.pki, 0, false},
			{"a node of another CA", node, newPKI(t, "house"), 0, false},
			{"a node of another witness", node, newPKI(t, "garden"), 0, false},
			{"a node whose certificate has expired", node, w.pki, -5 * day, false},
			{"a node whose certificate is not valid yet", node, w.pki, day, false},
		} {
			before := w.metricValue("n1", `witnessd_turned_away_total{reason="raft"}`)
			_, err := w.connectRaft("n1", c.of.issueCert(c.who, time.Now().Add(c.signed)).Keeper)
			if (err == nil) != c.ok {
				t.Errorf("%s: %v", c.what, err)
			}
			if away := w.metricValue("n1", `witnessd_turned_away_total{reason="raft"}`) - before; (away == 0) != c.ok {
				t.Errorf("%s: %v more rejections", c.what, away)
			}
		}

		stolen := w.pki.issueCert(node, time.Now())
		conn, err := w.connectRaft("n1", stolen.Keeper)
		if err != nil {
			t.Fatal(err)
		}
		w.pki.writeFile(w.pki.revoked, w.pki.house.Revoked(stolen.files.Cert))
		if waitClosed(conn, 3*time.Second) == nil {
			t.Error("a connection of a revoked certificate stays open")
		}
		if _, err := w.connectRaft("n1", stolen.Keeper); err == nil {
			t.Error("a node with a revoked certificate is accepted")
		}
	})
}

// TestRaftConnectionFlood: of thousands of idle clients and a hundred connections with one node certificate, few
// stay open. Elections and replication continue.
func TestRaftConnectionFlood(t *testing.T) {
	need.Time(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := (&world{t: t, pki: newPKI(t, "house")}).startNodes("n1", "n2", "n3")
		leader := w.waitLeader()
		var silent []net.Conn
		knock := func(from string, node string) {
			c, err := w.net.Host(from).Dial(t.Context(), node+":7400")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = c.Close() })
			silent = append(silent, c)
		}
		open := func() (n int) {
			for _, c := range silent {
				if waitClosed(c, time.Nanosecond) == nil {
					n++
				}
			}
			return n
		}
		for range 300 {
			knock("one", leader)
		}
		if n := open(); n > 32 {
			t.Errorf("%d handshakes of one address are under way", n)
		}
		silent = nil
		for i := range 1000 {
			knock(fmt.Sprint("stranger", i%100), leader)
		}
		if n := open(); n > 256 {
			t.Errorf("%d handshakes are under way", n)
		}
		if away := w.metricValue(leader, `witnessd_turned_away_total{reason="raft"}`); away < 1000 {
			t.Errorf("%v were rejected", away)
		}

		copied := w.pki.keeperFor(identity.Identity{Kind: identity.Node, Name: "n9"})
		silent = nil
		for range 100 {
			c, err := w.connectRaft(leader, copied)
			if err != nil {
				t.Fatal(err)
			}
			silent = append(silent, c)
		}
		if n := open(); n != 32 {
			t.Errorf("%d connections with one certificate are open, want 32", n)
		}

		w.net.Isolate(leader)
		lost := time.Now()
		for w.leaderOtherThan(leader) == "" && time.Since(lost) < 2*time.Second {
			for i, id := range w.ids {
				if id != leader {
					knock(fmt.Sprint("stranger", i), id)
				}
			}
		}
		next := w.leaderOtherThan(leader)
		if next == "" {
			t.Fatal("no leader within 2 s during the connection flood")
		}
		w.createSales(next)
	})
}

// leaderOtherThan returns a leader other than the given node, or "".
func (w *world) leaderOtherThan(not string) string {
	for _, id := range w.ids {
		if id != not && w.metricValue(id, "witnessd_leader") == 1 {
			return id
		}
	}
	return ""
}

// TestLaggardHearsNewNode shows why the Raft port requires a node certificate, not membership: a node that missed
// a membership change learns of it from an unknown leader.
func TestLaggardHearsNewNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := (&world{t: t, pki: newPKI(t, "house")}).startNodes("n1", "n2", "n3")
		by := w.waitLeader()
		away := w.anyFollower()
		w.net.Isolate(away)
		joining := w.nodeConfig("n4")
		joining.Nodes = nil
		w.disks["n4"] = raftstoretest.NewDisk()
		w.run("n4", joining)
		_, err := w.witnessClient(by).AddNode(t.Context(),
			&witnessv1.AddNodeRequest{Id: "n4", RaftAddress: "n4:7400", ApiAddress: "n4:7401"})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.witnessClient(by).TransferLeadership(t.Context(), &witnessv1.TransferLeadershipRequest{To: "n4"}); err != nil {
			t.Fatal(err)
		}
		w.net.Rejoin(away)
		w.waitUntil("the node that was away follows the new one", 15*time.Second, func() bool {
			st, err := w.localStatus(away)
			return err == nil && st.GetReady() && st.GetLeader() == "n4"
		})
	})
}
