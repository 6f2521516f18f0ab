package main

import (
	"time"

	"github.com/spf13/cobra"
)

// membershipTimeout is how long a change of the nodes may take: a new one has to get the whole state.
const membershipTimeout = time.Minute

// replaceNodeHelp is the order that docs/nodes.md gives.
const replaceNodeHelp = `To replace a node, dead or alive: 1. node remove OLD, and stop it.
2. Revoke its certificate. 3. Start the new node with an empty data directory and join: true.
4. node add NEW. 5. Update the endpoints of witnessctl and the agents. See docs/nodes.md.`

func (r *run) node() *cobra.Command {
	return group("node", "change the nodes of the witness",
		"A node is one of the processes that together are the witness.\n\n"+replaceNodeHelp,
		r.nodeAdd(), r.nodeRemove(), r.nodeTransfer())
}

// patient gives a change of the nodes its time, unless a time was asked for.
func (r *run) patient() {
	if r.globals.timeout == 0 {
		r.settings.Timeout = max(r.settings.Timeout, membershipTimeout)
	}
}
