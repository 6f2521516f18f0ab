//go:build linux

package mariadb

import (
	"cmp"
	"sync/atomic"

	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
)

// Outside a pair, a server may run without a binlog, so equal GTIDs do not prove equal rows. A copy therefore
// replicates without a clone only if it is known to belong to this pair.

// unknownPair is the Meta.Pair of a copy that left its pair under a release that recorded none.
const unknownPair = "unknown"

// pairingHistory is what has happened to the instance since the agent started.
type pairingHistory struct {
	paired      atomic.Bool // false at first, so that starting without a pair is no removal
	wasUnpaired atomic.Bool // also if it only lacked its epoch file
	removed     atomic.Bool // until the metadata shows it
}

func (h *pairingHistory) record(paired bool) {
	if h.paired.Swap(paired) && !paired {
		h.removed.Store(true)
	}
	if !paired {
		h.wasUnpaired.Store(true)
	}
}

// recordDeparture marks a copy that has been outside its pair, and would otherwise pass for a member.
func (e *Engine) recordDeparture() error {
	removed := e.pairing.removed.Load()
	was := e.inst.ReadMeta()
	lacksPair := e.pairing.wasUnpaired.Load() && was.Pair == ""
	if was.Role != "" && (removed || lacksPair) {
		err := e.inst.UpdateMeta(func(n *instance.Meta) {
			n.Pair = cmp.Or(n.Pair, unknownPair)
			if removed {
				// It can now get rows that no other copy has.
				n.Removed = true
				n.ClonedIn = ""
			}
		})
		if err != nil {
			return err
		}
	}
	if was.Role != "" || !was.Torn { // Unreadable metadata is tried again, but must not block a reclone.
		e.pairing.removed.CompareAndSwap(removed, false)
	}
	return nil
}

// isOutsider reports whether the copy has been outside this pair. With clones turned off, a copy that has no
// metadata, or returns to its pair, counts as the operator's manual copy of the primary.
func (f *rejoin) isOutsider(was instance.Meta) bool {
	lacksMetadata := was.Pair == "" && was.Role == ""
	return was.PredatesPair(f.peer.Pair) || ((lacksMetadata || was.Removed) && f.cfg.Rejoin.AllowClone)
}

// recordMembership is for a standby that has passed isOutsider. Apart from that, only a promotion or a clone makes a
// copy a member.
func (f *rejoin) recordMembership() error {
	if err := f.inst.UpdateMeta(func(n *instance.Meta) {
		n.Pair = f.peer.Pair
		n.Removed = false
	}); err != nil {
		return err
	}
	return f.recordPartner(f.peer.Host, "")
}
