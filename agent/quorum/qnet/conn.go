// Package qnet is the server's side of the protocol that corosync-qdevice, the client, speaks with its model "net". It
// supports the algorithm ffsplit without TLS.
//
// The package is pure and decides no vote. Time and memory are bounded for any input. The client exits on an error
// message or an unexpected reply, but reconnects after a close. So every problem is returned as an error without a
// reply, and the caller closes the connection.
package qnet

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
)

// The reasons to close a connection. Every error of this package wraps one of them.
var (
	ErrProtocol  = errors.New("protocol violation")
	ErrTLS       = errors.New("TLS is not supported")
	ErrAlgorithm = errors.New("unsupported algorithm")
	ErrTimeout   = errors.New("quorum.device.timeout is out of range")
)

// Stage is the progress of a connection's handshake.
type Stage int

// The stages, in order.
const (
	StageNew         Stage = iota
	StageNamed             // the client has named its cluster
	StageInitialized       // its settings are accepted, and it sends echo requests
	StageReady             // it has reported membership and quorum, so the view is complete
)

// Conn is the state of one connection. The zero value is a new connection. The fields are exported so that another
// process can continue it.
type Conn struct {
	Stage      Stage
	View       vote.View
	TieBreaker uint8
	// Vote is the last vote that was sent, or Unchanged if the client needs it again.
	Vote         vote.Vote
	VoteSequence uint32
	Confirmed    bool // the client has confirmed that very message
}

// HandleMessage takes a message from [Split] and returns its reply, if it has one. No reply changes the client's vote.
// An error leaves the state unchanged.
func (c *Conn) HandleMessage(message []byte) ([]byte, error) {
	if len(message) < headerBytes {
		return nil, fmt.Errorf("%w: a truncated message", ErrProtocol)
	}
	next := *c
	kind := decodeUint(message[:2])
	d := newDecoder(message[headerBytes:])
	sequence := d.readUint(optSequence, 4)
	initialized := c.Stage >= StageInitialized
	var reply []option
	switch {
	case kind == msgPreinit && c.Stage == StageNew:
		reply = next.handlePreinit(d)
	case kind == msgStartTLS && c.Stage == StageNamed:
		return nil, ErrTLS
	case kind == msgInit && c.Stage == StageNamed:
		reply = next.handleInit(d)
	case kind == msgEcho && initialized:
	case kind == msgNodeList && initialized:
		reply = next.handleNodeList(d)
	case kind == msgHeuristics && initialized:
		next.View.Heuristics = d.readHeuristics()
		reply = next.buildNoChange(option{optHeuristics, d.readBytes(optHeuristics, 1)})
	case kind == msgVoteReply && c.Stage == StageReady:
		next.Confirmed = c.Confirmed || (c.Vote != vote.Unchanged && sequence == uint64(c.VoteSequence))
	default:
		return nil, fmt.Errorf("%w: unexpected message of type %d", ErrProtocol, kind)
	}
	if d.err != nil {
		return nil, d.err
	}
	*c = next
	if kind == msgVoteReply {
		return nil, nil
	}
	return encodeMessage(kind+1, sequence, reply...), nil
}

// SetVote returns the message that gives the client a Yes or a No for its current ring. It returns nil for any other
// vote, if the client has that vote already, or if it is not ready for one.
//
// In a ring of all nodes, which is quorate anyway, a Yes is sent as a NACK. corosync broadcasts each change of the
// vote. During a split it delivers that message only in the next ring, where it overwrites the vote for that ring. So a
// late ACK would make the loser quorate, and a late NACK would cost the winner its quorum.
func (c *Conn) SetVote(v vote.Vote) []byte {
	if c.Stage != StageReady || v == c.Vote || (v != vote.Yes && v != vote.No) {
		return nil
	}
	c.Vote = v
	c.Confirmed = false
	c.VoteSequence++
	value := uint64(voteNACK)
	if v == vote.Yes && !c.isRingComplete() {
		value = voteACK
	}
	return encodeMessage(msgVote, uint64(c.VoteSequence), ringOption(c.View.Ring), uintOption(optVote, 1, value))
}

func (c *Conn) isRingComplete() bool { return len(c.View.Members) >= max(2, c.View.Configured) }

// handlePreinit offers TLS, because a client that requires it would otherwise exit. A client that accepts the offer is
// disconnected, and keeps trying.
func (c *Conn) handlePreinit(d *decoder) []option {
	name := d.findValue(optClusterName)
	d.require(len(name) > 0 && len(name) <= vote.MaxNameBytes, ErrProtocol, "a cluster name of %d bytes", len(name))
	c.Stage = StageNamed
	c.View.ClusterName = strings.ToValidUTF8(string(name), "?")
	return []option{uintOption(optTLS, 1, tlsOffered), uintOption(optCertRequired, 1, 0)}
}

func (c *Conn) handleInit(d *decoder) []option {
	d.require(d.readUint(optAlgorithm, 2) == algorithmFFSplit, ErrAlgorithm, "the witness offers only ffsplit")
	timeout := vote.TimeoutForEcho(time.Duration(d.readUint(optEchoInterval, 4)) * time.Millisecond)
	d.require(timeout >= vote.MinTimeout && timeout <= vote.MaxTimeout, ErrTimeout, "%s is not between %s and %s",
		timeout, vote.MinTimeout, vote.MaxTimeout)
	c.Stage, c.View.Timeout, c.View.Ring = StageInitialized, timeout, d.readRing()
	c.View.NodeID = uint32(d.readUint(optNodeID, 4))
	d.require(c.View.NodeID != 0, ErrProtocol, "node id 0")
	tie := d.readBytes(optTieBreaker, 5)
	c.TieBreaker, c.View.Preferred = tie[0], uint32(decodeUint(tie[1:]))
	d.require(tie[0] >= tieLowest && tie[0] <= tieNode, ErrProtocol, "tie breaker %d", tie[0])
	// The next option, "keep active partition", is not listed: the witness always does that.
	return []option{
		uintOption(optError, 2, 0), rangeOption(optMessages, msgHeuristics+1), rangeOption(optOptions, optHeuristics),
		uintOption(optMaxRequest, 4, MaxMessageBytes), uintOption(optMaxReply, 4, MaxMessageBytes),
		uintOption(optAlgorithms, 2, algorithmFFSplit),
	}
}

func (c *Conn) handleNodeList(d *decoder) []option {
	kind := d.readUint(optListKind, 1)
	ids := d.readNodeIDs()
	slices.Sort(ids)
	ids = slices.Compact(ids)
	switch kind {
	case listFirstConfig, listChangedConfig:
		c.setConfigured(ids)
	case listMembership:
		c.View.Ring, c.View.Members, c.View.Heuristics = d.readRing(), ids, d.readHeuristics()
		d.require(c.View.Ring.Number != 0 && slices.Contains(ids, c.View.NodeID), ErrProtocol,
			"node %d is not a member of its ring %s", c.View.NodeID, c.View.Ring)
		// The client now waits for a vote, even if the ring is the same.
		c.Vote = vote.Unchanged
		c.Confirmed = false
	case listQuorum:
		c.View.Quorate = d.readUint(optQuorate, 1) == 1
		if len(c.View.Members) > 0 {
			c.Stage = StageReady
		}
		if c.Confirmed && len(c.View.Members) == 1 && c.View.Quorate != (c.Vote == vote.Yes) {
			// corosync may have overwritten the vote (see SetVote). Sending it again is quicker than the client's timer.
			c.Vote = vote.Unchanged
			c.Confirmed = false
		}
	default:
		d.require(false, ErrProtocol, "a node list of kind %d", kind)
	}
	return c.buildNoChange(uintOption(optListKind, 1, kind))
}

// setConfigured takes the sorted node ids of corosync.conf.
func (c *Conn) setConfigured(ids []uint32) {
	wasComplete := c.isRingComplete()
	c.View.Configured = len(ids)
	if c.Vote == vote.Yes && c.isRingComplete() != wasComplete {
		// a reload starts no new ring, but SetVote now sends another value.
		c.Vote = vote.Unchanged
		c.Confirmed = false
	}
	switch {
	case len(ids) == 0:
	case c.TieBreaker == tieLowest:
		c.View.Preferred = ids[0]
	case c.TieBreaker == tieHighest:
		c.View.Preferred = ids[len(ids)-1]
	}
}

func (c *Conn) buildNoChange(subject option) []option {
	return []option{subject, ringOption(c.View.Ring), uintOption(optVote, 1, voteNoChange)}
}
