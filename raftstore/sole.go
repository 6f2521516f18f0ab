package raftstore

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// errStarting answers whoever asks before raft runs; it asks again.
var errStarting = errors.New("this node is being started")

// stranger says why a request is not for this node. The only member with a vote takes none: nothing can be decided
// without it, so whoever asks for its vote, or has entries for it, is of another group that was given this node's
// address. That is so after a restore, if the old nodes are started once more, on their old directories or on emptied
// ones: by their log this node is a member, and they would put theirs in the place of what was restored.
// Identities keep such nodes apart too, but nodes of older releases have none.
func (t *transport) stranger(r *raft.Raft, rpc raft.RPC) error {
	future := r.GetConfiguration() // resolved when it is returned
	if err := future.Error(); err != nil {
		return err
	}
	var voters []raft.ServerID
	for _, m := range future.Configuration().Servers {
		if m.Suffrage == raft.Voter {
			voters = append(voters, m.ID)
		}
	}
	if len(voters) != 1 || voters[0] != t.id {
		return nil
	}
	from := "another node"
	if with, ok := rpc.Command.(raft.WithRPCHeader); ok {
		from = "node " + string(with.GetRPCHeader().ID)
	}
	return fmt.Errorf("it is a group of its own and takes nothing from %s, which must be started with an empty "+
		"directory and then be added", from)
}
