package quorum

import (
	"errors"
	"testing"
)

func TestDiscardVote(t *testing.T) {
	n := startNode(t, nil)
	c := n.connectHolder(true)
	n.DiscardVote(errors.New("reverted"))
	c.expectClose()
}
