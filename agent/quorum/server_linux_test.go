package quorum

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/corosynctest"
)

var afterLease = int64(vote.DefaultTimeout.Lease() + time.Millisecond)

func TestVoteCountsOnceConfirmed(t *testing.T) {
	n := startNode(t, nil)
	c := dialServer(t, n.listener.Addr())
	c.exchange(corosynctest.Handshake(7, 1, 2)...)
	n.grantVote(false)
	sequence := c.expectVote(corosynctest.NACK, 7) // both nodes are in the ring
	if n.Status().CountsVote {
		t.Error("the vote counts before its confirmation")
	}
	before := n.changes.Load()
	c.send(corosynctest.Confirm(sequence))
	c.exchangeEcho()
	if s := n.Status(); !s.CountsVote || !s.WitnessAnswers || s.NeedsAgent || n.changes.Load() == before {
		t.Errorf("after the confirmation: %+v, and %d heartbeats", s, n.changes.Load()-before)
	}
	check(t, c.Close())
	n.awaitStatus("no vote", func(s Status) bool { return s.Report.GetVote() == witnessv1.Vote_VOTE_NO })
}

func TestLeaseExpires(t *testing.T) {
	for name, wake := range map[string]func(*node, *client){
		"by the timer":         func(n *node, _ *client) { n.alarm <- time.Time{} },
		"before an echo reply": func(_ *node, c *client) { c.send(corosynctest.Echo(9)) },
		"before a report":      func(n *node, _ *client) { n.BuildReport(9) },
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, nil)
			c := n.connectHolder(false)
			n.now.Add(afterLease)
			if s := n.Status(); s.CountsVote || s.WitnessAnswers {
				t.Errorf("after the lease: %+v", s)
			}
			wake(n, c)
			c.expectVote(corosynctest.NACK, 7)
		})
	}
}

func TestUnusableAnswersGrantNothing(t *testing.T) {
	n := startNode(t, nil)
	c := n.connectHolder(false)
	yes := buildYes(n.BuildReport(2), false)
	n.now.Add(afterLease)
	n.BuildReport(3)
	c.confirmVote(corosynctest.NACK, 7)
	n.HandleAnswer(2, yes)               // too late
	n.HandleAnswer(3+maxUnanswered, yes) // never asked for
	invalid := buildYes(n.BuildReport(4), false)
	invalid.Timeout.Seconds = 3600
	n.HandleAnswer(4, invalid)
	c.exchangeEcho()
}

func TestPermanentVoteNeedsNoWitness(t *testing.T) {
	n := startNode(t, nil)
	c := n.connectHolder(true)
	for ring := range uint64(10) {
		n.now.Add(afterLease)
		c.send(corosynctest.Membership(8+ring, 1))
		sequence := c.expectVote(corosynctest.ACK, 8+ring)
		c.expectReply(11)
		c.send(corosynctest.Confirm(sequence))
	}
	c.exchangeEcho()
	if s := n.Status(); !s.CountsVote || !s.NeedsAgent || !hasWarning("no_descriptor_store")(s) {
		t.Errorf("got %+v", s)
	}
}

func TestSecondConnection(t *testing.T) {
	n := startNode(t, nil)
	silent := dialServer(t, n.listener.Addr())
	first := n.connectHolder(true)
	silent.expectClose()
	n.now.Add(afterLease) // even a stalled client stays
	dialServer(t, n.listener.Addr()).expectClose()
	first.exchangeEcho()
	if s := n.Status(); !s.CountsVote || s.Refusals != 1 || hasWarning("qdevice_refused")(s) {
		t.Errorf("got %+v", s)
	}
}

func TestOtherUserIsRefused(t *testing.T) {
	n := startNode(t, func(o *Options) { o.UserID++ })
	dialServer(t, n.listener.Addr()).expectClose()
	n.awaitStatus("a warning", hasWarning("qdevice_user"))
}

func TestClosedPeerHasNoOwner(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer listener.Close()
	c := dialServer(t, listener.Addr())
	conn, err := listener.Accept()
	check(t, err)
	defer conn.Close()
	check(t, checkPeer(conn, uint32(os.Geteuid())))
	check(t, c.Close())
	if err := checkPeer(conn, 0); !errors.Is(err, errClosed) {
		t.Errorf("got %v, want %v", err, errClosed)
	}
}

func TestRefusalIsReported(t *testing.T) {
	n := startNode(t, nil)
	for code, message := range map[string][]byte{
		"qdevice_tls":       corosynctest.Message(2, 2),
		"qdevice_algorithm": corosynctest.Init(corosynctest.Option(11, uint16(3))),
		"qdevice_timeout":   corosynctest.Init(corosynctest.Option(12, uint32(120000))),
		"qdevice_refused":   []byte("GET / HTTP/1.1\r\n"),
	} {
		c := dialServer(t, n.listener.Addr())
		c.exchange(corosynctest.Preinit())
		c.send(message)
		c.expectClose()
		n.awaitStatus(code, hasWarning(code))
	}
	n.connectHolder(false)
}

func TestClientThatDoesNotReadIsClosed(t *testing.T) {
	n := startNode(t, nil)
	c := n.connectHolder(true)
	n.update(func() { check(t, n.client.SetWriteBuffer(1)) })
	for echoes := slices.Repeat(corosynctest.Echo(1), 1000); ; {
		if _, err := c.Write(echoes); err != nil {
			break
		}
	}
	n.awaitStatus("a warning", hasWarning("qdevice_refused"))
}

func TestCorosyncConf(t *testing.T) {
	const conf = "totem {\ncluster_name: sales\n}\nnodelist {\nnode {\nnodeid: 4\nring0_addr: other.invalid\n}\n" +
		"node {\nnodeid: 5\nring0_addr: 127.0.0.1\n}\n}\nquorum {\ndevice {\nmodel: net\ntimeout: %d\nsync_timeout: 15000\n}\n}\n"
	start := func(timeout int) *node {
		n := startNode(t, func(o *Options) {
			o.CorosyncConf, o.JoinFile = writeFile(t, fmt.Sprintf(conf, timeout)), writeFile(t, "request\n")
		})
		n.awaitStatus("the files' values", func(s Status) bool {
			r := s.Report
			return r.GetClusterName() == "sales" && r.GetNodeId() == 5 && r.GetConfigured() == 2 && r.GetJoinRequest() == "request"
		})
		return n
	}
	for timeout, want := range map[int]time.Duration{2000: 3 * time.Second, 5000: 5 * time.Second, 10000: 10 * time.Second} {
		n := start(timeout)
		n.connectHolder(false)
		if s := n.Status(); s.Report.GetTimeout().AsDuration() != want || hasWarning("sync_timeout")(s) != (timeout == 10000) {
			t.Errorf("timeout %d: got %v, want %s", timeout, s.Report, want)
		}
	}
	n := start(200000)
	dialServer(t, n.listener.Addr()).expectClose()
	n.awaitStatus("a warning", hasWarning("qdevice_timeout"))
	startNode(t, nil).awaitStatus("a warning without the file", hasWarning("corosync_conf"))
}

func TestWaitForAllIsReported(t *testing.T) {
	for line, want := range map[string]bool{"": false, "wait_for_all: 0": false, "wait_for_all: 1": true} {
		n := startNode(t, func(o *Options) {
			o.CorosyncConf = writeFile(t, "totem {\ncluster_name: sales\n}\nquorum {\n"+line+"\ndevice {\nmodel: net\n}\n}\n")
		})
		n.awaitStatus("the file's values", func(s Status) bool { return s.Report.GetClusterName() == "sales" })
		if got := hasWarning("wait_for_all")(n.Status()); got != want {
			t.Errorf("%q: warning %t, want %t", line, got, want)
		}
	}
}
