package raftstore

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// errStarting is the response until raft runs. The sender retries.
var errStarting = errors.New("this node is still starting")

// refuseIfSoleVoter refuses all requests if this node is the only voter. Its group decides nothing without it, so
// the sender must belong to another group. That happens after a restore if the old nodes are restarted, with old
// or emptied directories: they still list this node and would overwrite the restored log. Identities prevent this
// too, but older releases have none.
func (t *transport) refuseIfSoleVoter(r *raft.Raft, rpc raft.RPC) error {
	future := r.GetConfiguration() // already resolved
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
	return fmt.Errorf("it is a single-node group and accepts no requests from %s, which must be started with an "+
		"empty directory and then be added", from)
}
