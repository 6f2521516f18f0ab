package raftstore

import (
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/clock"
)

// contacts remembers when each peer answered last, for Status, and logs once when a peer is lost and once
// when it is back. Raft itself logs an error for every message that fails, several a second for each peer.
type contacts struct {
	log *slog.Logger

	mu    sync.Mutex
	peers map[raft.ServerID]contact
}

type contact struct {
	answeredAt time.Time // on this node's clock; zero if never
	sentAt     time.Time // when the message was sent that it answered then
	lost       bool
}

// recordResult is called after each message to a peer, which was sent at asked.
func (c *contacts) recordResult(peer raft.ServerID, asked time.Time, failure error) {
	c.mu.Lock()
	before := c.peers[peer]
	after := contact{answeredAt: before.answeredAt, sentAt: before.sentAt, lost: true}
	if failure == nil {
		after.answeredAt, after.sentAt, after.lost = clock.Now(), asked, false
	}
	c.peers[peer] = after
	c.mu.Unlock()
	switch {
	case after.lost && !before.lost:
		c.log.Warn("node does not answer", "node", string(peer), "error", failure)
	case before.lost && !after.lost:
		c.log.Info("node answers again", "node", string(peer))
	}
}

func (c *contacts) lastContact(peer raft.ServerID) contact {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peers[peer]
}
