package ledger

import (
	"fmt"
	"maps"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// UnconfirmedEpochChanges returns the positions of those entries at the end of one node's log that start a new epoch
// and may never have been committed. A recovery leaves them out. If it kept a promotion that the other nodes have
// overruled, rule R15 would take it for the newest epoch and discard what the real primary has acknowledged since.
// Leaving out a committed one is safe: it is the case of an older backup, and the agents report that epoch.
//
// A log does not record what is committed. But a command names the revision that its leader had applied, so the next
// command of a pair proves that the one before it was committed, and with it all earlier entries.
//
// A cluster's entries are all kept, because a recovery makes its record forget where the vote is (rule C6).
func UnconfirmedEpochChanges(entries [][]byte) (map[int]bool, error) {
	type command struct {
		position int
		revision protocol.Revision
	}
	last := map[pair.ID]command{}
	changes := map[int]bool{}
	committed := -1
	for position, data := range entries {
		e, err := decodeEntry(data)
		if err != nil {
			return nil, fmt.Errorf("read the log: %w: %s", err, upgradeHint)
		}
		if e.GetCommand() == nil {
			continue
		}
		var d decoder
		c := d.decodeCommand(e.GetCommand())
		if d.err != nil {
			return nil, fmt.Errorf("read the log: %w: %s", d.err, upgradeHint)
		}
		if before, ok := last[c.Pair]; ok && c.Revision > before.revision {
			committed = max(committed, before.position)
		}
		last[c.Pair] = command{position, c.Revision}
		// A removal promotes no host, and no later command ever confirms it.
		if _, removes := c.Body.(pair.Remove); pair.MovesEpoch(c.Body) && !removes {
			changes[position] = true
		}
	}
	maps.DeleteFunc(changes, func(position int, _ bool) bool { return position <= committed })
	return changes, nil
}
