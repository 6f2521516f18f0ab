//go:build linux

package mariadb

import "github.com/witnessd/witnessd/agent/engine/mariadb/internal/instance"

// Outside a pair, a server may run without a binlog, so equal GTIDs do not prove equal rows. A copy therefore
// replicates without a clone only if it is known to belong to this pair.

// unknownPair is the Meta.Pair of a copy that left its pair under a release that recorded none.
const unknownPair = "unknown"

// recordUnknownPair marks a copy that has been unpaired, and has a role but no pair ID. It would otherwise pass for a
// member that was just upgraded.
func (e *Engine) recordUnknownPair() error {
	lacksPair := func(n instance.Meta) bool { return n.Role != "" && n.Pair == "" }
	if !e.wasUnpaired.Load() || !lacksPair(e.inst.ReadMeta()) { // Unreadable metadata must not block a reclone.
		return nil
	}
	return e.inst.UpdateMeta(func(n *instance.Meta) {
		if lacksPair(*n) {
			n.Pair = unknownPair
		}
	})
}

// isOutsider reports whether the copy is from another pair, or from none. With clones turned off, a copy without
// metadata counts as the operator's manual copy of the primary.
func (f *rejoin) isOutsider(was instance.Meta) bool {
	lacksMetadata := was.Pair == "" && was.Role == ""
	return was.PredatesPair(f.peer.Pair) || lacksMetadata && f.cfg.Rejoin.AllowClone
}

// recordMembership is for a standby that has passed isOutsider. Apart from that, only a promotion or a clone makes a
// copy a member.
func (f *rejoin) recordMembership() error {
	if err := f.inst.UpdateMeta(func(n *instance.Meta) { n.Pair = f.peer.Pair }); err != nil {
		return err
	}
	return f.recordPartner(f.peer.Host, "")
}
