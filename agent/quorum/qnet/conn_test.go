package qnet_test

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/agent/quorum/qnet"
	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	"github.com/witnessd/witnessd/test/fake/corosynctest"
)

// feedStream handles a stream up to its first error, and checks what must hold for any input.
func feedStream(t *testing.T, c *qnet.Conn, stream []byte) error {
	t.Helper()
	for {
		message, rest, err := qnet.Split(stream)
		if message == nil {
			if len(rest) >= qnet.MaxMessageBytes {
				t.Fatalf("%d bytes are left over", len(rest))
			}
			return err
		}
		before := *c
		reply, err := c.HandleMessage(message)
		if err != nil {
			if reply != nil || !reflect.DeepEqual(before, *c) {
				t.Fatalf("after %v: reply %x, state %+v, was %+v", err, reply, *c, before)
			}
			return err
		}
		if kind := uint16(message[1]); kind != 15 && decodeReply(t, reply).Type != kind+1 || kind == 15 && reply != nil {
			t.Fatalf("the reply to %x is %x", message, reply)
		}
		report := wire.EncodeVoteReport(vote.Report{View: c.View, Client: vote.ClientUp, Vote: vote.Wait})
		if _, err := wire.DecodeVoteReport(report); err != nil && c.Stage == qnet.StageReady {
			t.Fatalf("the witness would reject the view: %v", err)
		}
		stream = rest
	}
}

func feedMessages(t *testing.T, c *qnet.Conn, messages ...[]byte) {
	t.Helper()
	if err := feedStream(t, c, slices.Concat(messages...)); err != nil {
		t.Fatal(err)
	}
}

func decodeReply(t *testing.T, message []byte) corosynctest.Reply {
	t.Helper()
	reply, err := corosynctest.ReadReply(bytes.NewReader(message))
	if err != nil {
		t.Fatal(err)
	}
	return reply
}

func TestView(t *testing.T) {
	for tie, preferred := range map[uint8]uint32{1: 1, 2: 9, 3: 4} {
		var c qnet.Conn
		feedMessages(t, &c, corosynctest.Preinit(), corosynctest.Init(corosynctest.Option(21, tie, uint32(4)), corosynctest.Option(999, true)),
			corosynctest.Echo(1), corosynctest.Config(9, 1, 4), corosynctest.Membership(7, 1))
		if m := c.SetVote(vote.Yes); m != nil {
			t.Errorf("a vote before the quorum list: %x", m)
		}
		feedMessages(t, &c, corosynctest.Quorum(true), corosynctest.Membership(8, 4, 1), corosynctest.Message(16, 6, corosynctest.Option(22, uint8(2))))
		want := vote.View{
			ClusterName: "lab", NodeID: 1, Timeout: vote.DefaultTimeout, Preferred: preferred, Configured: 3, Quorate: true,
			Ring: vote.Ring{Node: 1, Number: 8}, Members: []uint32{1, 4}, Heuristics: vote.HeuristicsFail,
		}
		if !reflect.DeepEqual(c.View, want) {
			t.Errorf("tie breaker %d: got %+v, want %+v", tie, c.View, want)
		}
	}
}

func TestOnlyTheLastVoteIsConfirmed(t *testing.T) {
	var c qnet.Conn
	feedMessages(t, &c, corosynctest.Handshake(7, 1)...)
	first, _, last := decodeReply(t, c.SetVote(vote.No)), c.SetVote(vote.Yes), decodeReply(t, c.SetVote(vote.No))
	if last.Vote != corosynctest.NACK || last.Ring != 7 || c.SetVote(vote.No) != nil || c.SetVote(vote.Wait) != nil {
		t.Fatalf("got %+v, want one NACK for ring 7", last)
	}
	for i, step := range []struct {
		message []byte
		want    bool
	}{
		{corosynctest.Confirm(first.Sequence), false}, {corosynctest.Confirm(last.Sequence), true},
		{corosynctest.Membership(7, 1), false}, {corosynctest.Confirm(last.Sequence), false},
	} {
		if feedMessages(t, &c, step.message); c.Confirmed != step.want {
			t.Errorf("step %d: confirmed is %t, want %t", i, c.Confirmed, step.want)
		}
	}
	if c.SetVote(vote.No) == nil {
		t.Error("the vote is not repeated after a membership list")
	}
}

func TestCompleteRingGetsNoACK(t *testing.T) {
	all := []uint32{1, 2, 3, 4}
	for size, want := range map[[2]int]uint8{{1, 2}: corosynctest.ACK, {2, 2}: corosynctest.NACK, {3, 4}: corosynctest.ACK, {4, 4}: corosynctest.NACK} {
		var c qnet.Conn
		feedMessages(t, &c, append(corosynctest.Handshake(7, all[:size[0]]...), corosynctest.Config(all[:size[1]]...))...)
		if got := decodeReply(t, c.SetVote(vote.Yes)).Vote; got != want {
			t.Errorf("%d of %d nodes: got vote %d, want %d", size[0], size[1], got, want)
		}
	}
}

func TestVoteFollowsTheNodeList(t *testing.T) {
	var c qnet.Conn
	feedMessages(t, &c, corosynctest.Handshake(7, 1, 2)...)
	c.SetVote(vote.Yes)
	if feedMessages(t, &c, corosynctest.Config(1, 2)); c.SetVote(vote.Yes) != nil {
		t.Error("the vote is repeated for the same node list")
	}
	if feedMessages(t, &c, corosynctest.Config(1, 2, 3)); decodeReply(t, c.SetVote(vote.Yes)).Vote != corosynctest.ACK {
		t.Error("no ACK after a node was added")
	}
	if feedMessages(t, &c, corosynctest.Config(1, 2)); decodeReply(t, c.SetVote(vote.Yes)).Vote != corosynctest.NACK {
		t.Error("no NACK after the node was removed")
	}
}

func TestContradictedVoteIsRepeated(t *testing.T) {
	for v, quorate := range map[vote.Vote]bool{vote.Yes: true, vote.No: false} {
		var c qnet.Conn
		feedMessages(t, &c, corosynctest.Handshake(7, 1)...)
		feedMessages(t, &c, corosynctest.Confirm(decodeReply(t, c.SetVote(v)).Sequence), corosynctest.Quorum(quorate))
		if c.SetVote(v) != nil {
			t.Errorf("vote %d is repeated although corosync agrees", v)
		}
		if feedMessages(t, &c, corosynctest.Quorum(!quorate)); c.Confirmed || c.SetVote(v) == nil {
			t.Errorf("vote %d is not repeated although corosync disagrees", v)
		}
	}
}

var refusals = map[string]struct {
	after   int // messages of the handshake
	message []byte
	want    error
}{
	"HTTP":               {0, []byte("GET / HTTP/1.1\r\n"), qnet.ErrProtocol},
	"early echo":         {0, corosynctest.Echo(1), qnet.ErrProtocol},
	"long name":          {0, corosynctest.Message(0, 1, corosynctest.Option(1, make([]byte, vote.MaxNameBytes+1))), qnet.ErrProtocol},
	"TLS":                {1, corosynctest.Message(2, 2), qnet.ErrTLS},
	"lms":                {1, corosynctest.Init(corosynctest.Option(11, uint16(3))), qnet.ErrAlgorithm},
	"short timeout":      {1, corosynctest.Init(corosynctest.Option(12, uint32(999))), qnet.ErrTimeout},
	"long timeout":       {1, corosynctest.Init(corosynctest.Option(12, uint32(96001))), qnet.ErrTimeout},
	"node 0":             {1, corosynctest.Init(corosynctest.Option(9, uint32(0))), qnet.ErrProtocol},
	"short ring":         {1, corosynctest.Init(corosynctest.Option(13, uint32(1))), qnet.ErrProtocol},
	"second init":        {5, corosynctest.Init(), qnet.ErrProtocol},
	"foreign ring":       {5, corosynctest.Membership(8, 2), qnet.ErrProtocol},
	"too many nodes":     {5, corosynctest.Config(make([]uint32, vote.MaxNodes+1)...), qnet.ErrProtocol},
	"unknown list":       {5, corosynctest.Message(10, 6, corosynctest.Option(18, uint8(4))), qnet.ErrProtocol},
	"missing heuristics": {5, corosynctest.Message(16, 6), qnet.ErrProtocol},
	"truncated option":   {5, corosynctest.Message(8, 1, []byte{0, 99, 1, 0}), qnet.ErrProtocol},
}

func TestRefusals(t *testing.T) {
	for name, r := range refusals {
		var c qnet.Conn
		feedMessages(t, &c, corosynctest.Handshake(7, 1)[:r.after]...)
		if err := feedStream(t, &c, r.message); !errors.Is(err, r.want) {
			t.Errorf("%s: got %v, want %v", name, err, r.want)
		}
	}
}

func FuzzConn(f *testing.F) {
	handshake := corosynctest.Handshake(7, 1, 2)
	f.Add(uint8(0), slices.Concat(handshake...))
	f.Add(uint8(5), slices.Concat(corosynctest.Confirm(1), corosynctest.Echo(1), corosynctest.Message(16, 6, corosynctest.Option(22, uint8(1)))))
	for _, r := range refusals {
		f.Add(uint8(r.after), r.message)
	}
	f.Fuzz(func(t *testing.T, after uint8, stream []byte) {
		var c qnet.Conn
		feedMessages(t, &c, handshake[:int(after)%(len(handshake)+1)]...)
		c.SetVote(vote.No)
		_ = feedStream(t, &c, stream)
		if m := c.SetVote(vote.Yes); m != nil && decodeReply(t, m).Ring != c.View.Ring.Number {
			t.Errorf("the vote %x is not for ring %s", m, c.View.Ring)
		}
	})
}
