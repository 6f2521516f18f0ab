package quorum

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	"github.com/witnessd/witnessd/internal/sys/systemd"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/corosynctest"
)

// testTimeout only ends a test that has failed.
const testTimeout = 30 * time.Second

// manualAlarm rings when the test sends on it.
type manualAlarm chan time.Time

func (manualAlarm) Set(vote.Instant)          {}
func (a manualAlarm) Rings() <-chan time.Time { return a }
func (manualAlarm) Stop()                     {}

// node is a server whose clock stands still.
type node struct {
	*Server
	t            *testing.T
	now, changes atomic.Int64
	alarm        manualAlarm
	sequence     uint64
}

func startNode(t *testing.T, customize func(*Options)) *node {
	t.Helper()
	n := &node{t: t, alarm: make(manualAlarm)}
	o := Options{
		Listen: "127.0.0.1:0", UserID: uint32(os.Geteuid()), Store: &systemd.Store{}, Alarm: n.alarm,
		Clock:  func() vote.Instant { return vote.Instant(n.now.Load()) },
		Logger: slog.New(slog.NewTextHandler(t.Output(), nil)), OnChange: func() { n.changes.Add(1) },
		HostWarnings: func() []lease.Warning { return nil },
	}
	if customize != nil {
		customize(&o)
	}
	var err error
	n.Server, err = Start(t.Context(), o)
	check(t, err)
	t.Cleanup(n.Close)
	return n
}

// grantVote sends a report and answers it with a Yes.
func (n *node) grantVote(permanent bool) {
	n.sequence++
	n.HandleAnswer(n.sequence, buildYes(n.BuildReport(n.sequence), permanent))
}

func buildYes(r *witnessv1.ClusterReport, permanent bool) *witnessv1.ClusterAnswer {
	return wire.EncodeVoteAnswer(vote.Answer{
		Revision: 1, Ring: wire.DecodeRing(r.GetRing()), Vote: vote.Yes, Timeout: vote.DefaultTimeout, Permanent: permanent,
	})
}

func (n *node) awaitStatus(what string, is func(Status) bool) {
	n.t.Helper()
	for end := time.Now().Add(testTimeout); !is(n.Status()); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			n.t.Fatalf("want %s, got %+v", what, n.Status())
		}
	}
}

func hasWarning(code string) func(Status) bool {
	return func(s Status) bool {
		return slices.ContainsFunc(s.Report.GetWarnings(), func(w *witnessv1.Warning) bool { return w.GetCode() == code })
	}
}

// connectHolder returns a client that is alone in ring 7 and has confirmed the vote.
func (n *node) connectHolder(permanent bool) *client {
	n.t.Helper()
	c := dialServer(n.t, n.listener.Addr())
	c.exchange(corosynctest.Handshake(7, 1)...)
	n.grantVote(permanent)
	c.confirmVote(corosynctest.ACK, 7)
	return c
}

// client plays corosync-qdevice.
type client struct {
	net.Conn
	t      *testing.T
	echoes uint32
}

func dialServer(t *testing.T, address net.Addr) *client {
	t.Helper()
	conn, err := net.Dial("tcp", address.String())
	check(t, err)
	check(t, conn.SetDeadline(time.Now().Add(testTimeout)))
	t.Cleanup(func() { _ = conn.Close() })
	return &client{Conn: conn, t: t}
}

func (c *client) send(message []byte) {
	c.t.Helper()
	_, err := c.Write(message)
	check(c.t, err)
}

func (c *client) expectReply(kind uint16) corosynctest.Reply {
	c.t.Helper()
	reply, err := corosynctest.ReadReply(c)
	if err != nil || reply.Type != kind {
		c.t.Fatalf("got %+v, %v; want a message of type %d", reply, err, kind)
	}
	return reply
}

func (c *client) exchange(requests ...[]byte) {
	c.t.Helper()
	for _, request := range requests {
		c.send(request)
		c.expectReply(uint16(request[1]) + 1)
	}
}

// exchangeEcho also proves that the server has handled all earlier messages, and has sent nothing else.
func (c *client) exchangeEcho() {
	c.t.Helper()
	c.echoes++
	c.send(corosynctest.Echo(c.echoes))
	if got := c.expectReply(corosynctest.EchoReply).Sequence; got != c.echoes {
		c.t.Fatalf("got echo %d, want %d", got, c.echoes)
	}
}

func (c *client) expectVote(value uint8, ring uint64) (sequence uint32) {
	c.t.Helper()
	got := c.expectReply(corosynctest.VoteInfo)
	if got.Vote != value || got.Ring != ring {
		c.t.Fatalf("got %+v, want vote %d for ring %d", got, value, ring)
	}
	return got.Sequence
}

func (c *client) confirmVote(value uint8, ring uint64) {
	c.t.Helper()
	c.send(corosynctest.Confirm(c.expectVote(value, ring)))
	c.exchangeEcho()
}

func (c *client) expectClose() {
	c.t.Helper()
	if got, err := io.ReadAll(c); len(got) > 0 || err != nil && !errors.Is(err, syscall.ECONNRESET) {
		c.t.Fatalf("got %x, %v; want a close without a message", got, err)
	}
}

func writeFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
