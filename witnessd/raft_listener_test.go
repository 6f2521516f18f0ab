package witnessd_test

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/raftstore/raftstoretest"
	"github.com/witnessd/witnessd/test/virtualtime"
)

// metric is a value of a node's /metrics.
func (w *world) metric(id, name string) float64 {
	w.t.Helper()
	v, there := value(w.scrape(w.t, id), name)
	if !there {
		w.t.Fatalf("%s has no metric %s", id, name)
	}
	return v
}

// turned is how many all nodes together have turned away for a reason.
func (w *world) turned(reason string) (n float64) {
	w.t.Helper()
	for id := range w.nodes {
		n += w.metric(id, `witnessd_turned_away_total{reason="`+reason+`"}`)
	}
	return n
}

// connectRaft connects to the port between nodes as somebody. An error says that the node has turned the caller away.
func (w *world) connectRaft(id string, as *identity.Keeper) (net.Conn, error) {
	w.t.Helper()
	raw, err := w.net.Host("client").Dial(w.t.Context(), id+":7400")
	if err != nil {
		w.t.Fatal(err)
	}
	// Whoever does not care about the other side gets through the handshake of TLS 1.3, and learns with the first byte.
	conn, err := as.Client(raw, 5*time.Second, func(identity.Identity) error { return nil })
	if err != nil {
		return nil, err
	}
	w.t.Cleanup(func() { _ = conn.Close() })
	return conn, closed(conn, time.Second)
}

// closed is why a connection ends within some time on which nothing is said; nil: it does not.
func closed(c net.Conn, within time.Duration) error {
	_ = c.SetReadDeadline(time.Now().Add(within))
	_, err := c.Read(make([]byte, 1))
	if err != nil && strings.Contains(err.Error(), "timeout") {
		return nil
	}
	return fmt.Errorf("closed: %w", err)
}

// TestRaftTakesOnlyNodes: the log is for nodes of this witness, also for one that knows the address.
func TestRaftTakesOnlyNodes(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := (&world{t: t, parties: newParties(t, "house")}).begin("n1")
		w.leader()
		node := identity.Identity{Kind: identity.Node, Name: "n9"}
		const day = 24 * time.Hour
		for _, c := range []struct {
			what   string
			who    identity.Identity
			of     *parties
			signed time.Duration // from now
			ok     bool
		}{
			{"a node", node, w.parties, 0, true},
			{"a host", identity.Identity{Kind: identity.Host, Name: "a"}, w.parties, 0, false},
			{"a user", identity.Identity{Kind: identity.User, Role: identity.Admin, Name: "ann"}, w.parties, 0, false},
			{"a node of another authority", node, newParties(t, "house"), 0, false},
			{"a node of another witness", node, newParties(t, "garden"), 0, false},
			{"a node whose certificate has run out", node, w.parties, -5 * day, false},
			{"a node whose certificate is not valid yet", node, w.parties, day, false},
		} {
			before := w.metric("n1", `witnessd_turned_away_total{reason="raft"}`)
			_, err := w.connectRaft("n1", c.of.party(c.who, time.Now().Add(c.signed)).Keeper)
			if (err == nil) != c.ok {
				t.Errorf("%s: %v", c.what, err)
			}
			if away := w.metric("n1", `witnessd_turned_away_total{reason="raft"}`) - before; (away == 0) != c.ok {
				t.Errorf("%s: %v more turned away", c.what, away)
			}
		}

		stolen := w.parties.party(node, time.Now())
		conn, err := w.connectRaft("n1", stolen.Keeper)
		if err != nil {
			t.Fatal(err)
		}
		w.parties.write(w.parties.revoked, w.parties.house.Revoked(stolen.files.Cert))
		if closed(conn, 3*time.Second) == nil {
			t.Error("a connection of a revoked certificate stays open")
		}
		if _, err := w.connectRaft("n1", stolen.Keeper); err == nil {
			t.Error("a node with a revoked certificate is taken")
		}
	})
}

// TestCrowdAtRaftsPort: thousands of clients that connect and say nothing, and a node's certificate on a hundred
// connections, hold few of them open, and keep no node from electing and replicating.
func TestCrowdAtRaftsPort(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := (&world{t: t, parties: newParties(t, "house")}).begin("n1", "n2", "n3")
		leader := w.leader()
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
				if closed(c, time.Nanosecond) == nil {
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
		if away := w.metric(leader, `witnessd_turned_away_total{reason="raft"}`); away < 1000 {
			t.Errorf("%v were turned away", away)
		}

		copied := w.parties.keeper(identity.Identity{Kind: identity.Node, Name: "n9"})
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
		for w.next(leader) == "" && time.Since(lost) < 2*time.Second {
			for i, id := range w.ids {
				if id != leader {
					knock(fmt.Sprint("stranger", i), id)
				}
			}
		}
		next := w.next(leader)
		if next == "" {
			t.Fatal("no leader within 2 s while strangers knock")
		}
		w.createSales(next)
	})
}

// next is a node other than one that leads; empty: there is none.
func (w *world) next(not string) string {
	for _, id := range w.ids {
		if id != not && w.metric(id, "witnessd_leader") == 1 {
			return id
		}
	}
	return ""
}

// TestLaggardHearsNewNode is why the port asks for a node's certificate and not for a member of the log: one that was
// away while members changed hears of it from a leader that it does not know.
func TestLaggardHearsNewNode(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := (&world{t: t, parties: newParties(t, "house")}).begin("n1", "n2", "n3")
		by := w.leader()
		away := w.follower()
		w.net.Isolate(away)
		joining := w.config("n4")
		joining.Join, joining.Nodes = true, nil
		w.disks["n4"] = raftstoretest.NewDisk()
		w.run("n4", joining)
		_, err := w.witness(by).AddNode(t.Context(),
			&witnessv1.AddNodeRequest{Id: "n4", RaftAddress: "n4:7400", ApiAddress: "n4:7401"})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.witness(by).TransferLeadership(t.Context(), &witnessv1.TransferLeadershipRequest{To: "n4"}); err != nil {
			t.Fatal(err)
		}
		w.net.Rejoin(away)
		w.until("the node that was away follows the new one", 15*time.Second, func() bool {
			st, err := w.local(away)
			return err == nil && st.GetReady() && st.GetLeader() == "n4"
		})
	})
}
