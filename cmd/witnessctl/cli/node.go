package cli

import (
	"time"

	"github.com/spf13/cobra"
)

// membershipTimeout limits a membership change. A new node must first receive the whole state.
const membershipTimeout = time.Minute

// replaceNodeHelp is the order that docs/guides/nodes.md gives.
const replaceNodeHelp = `To replace a node, dead or alive: 1. node remove OLD, and stop it.
2. Revoke its certificate. 3. Start the new node with an empty data directory and no "nodes".
4. node add NEW. 5. Update the endpoints of witnessctl and the agents. See docs/guides/nodes.md.`

func (r *runner) nodeCommand() *cobra.Command {
	return groupCommand("node", "add and remove witness nodes, and transfer leadership",
		"A node is one member of the witness's Raft cluster.\n\n"+replaceNodeHelp,
		r.nodeAdd(), r.nodeRemove(), r.nodeTransfer())
}

// extendTimeout raises the timeout to membershipTimeout, unless --timeout was given.
func (r *runner) extendTimeout() {
	if r.globals.timeout == 0 {
		r.settings.Timeout = max(r.settings.Timeout, membershipTimeout)
	}
}
