package raftstore

import (
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// contacts tracks each peer's last response for Status, and logs once when a peer becomes unreachable and once
// when it recovers. Raft itself logs every failed message, several per second for each peer.
type contacts struct {
	log *slog.Logger

	mu    sync.Mutex
	peers map[raft.ServerID]contact
}

type contact struct {
	answeredAt time.Time // on this node's clock; zero if never
	sentAt     time.Time // send time of the last answered message
	lost       bool
}

// recordResult records the outcome of a message to a peer that was sent at sentAt.
func (c *contacts) recordResult(peer raft.ServerID, sentAt time.Time, failure error) {
	c.mu.Lock()
	before := c.peers[peer]
	after := contact{answeredAt: before.answeredAt, sentAt: before.sentAt, lost: true}
	if failure == nil {
		after.answeredAt = clock.Now()
		after.sentAt = sentAt
		after.lost = false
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
