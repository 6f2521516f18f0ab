package protocol

import (
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// ledger records what the guarantees are checked against: acknowledged writes, releases and leases.
type ledger struct {
	wrote         int
	acked         []ack                   // in the order in which they were acknowledged
	ids           []int                   // the same, in order of the writes
	forgiven      map[int]bool            // writes whose loss an operator has accepted
	aloneAt       time.Duration           // when an engine last stopped holding commits by itself
	withinBound   int                     // the forgiven writes that are within the engine's stated bound
	asIs          bool                    // the record's past is unknown to the simulation, so G2 is not checked
	released      map[protocol.Epoch]bool // by its primary; true: with everything on the mirror
	lease         grant                   // the longest that the witness has granted for the newest epoch
	strictInForce bool                    // see trackStrict
	branches      []branch
	branchOf      []uint64 // for each write
	reverted      bool     // a host's disks went back, so it may open before a mark reaches it

	lossLedger

	unrestored pair.Record // the last record that a restore has replaced, other than a restored one
}

// grant is a lease with its expiry on the simulation's clock.
type grant struct {
	epoch protocol.Epoch
	until time.Duration
}

// add keeps the longest grant of the newest epoch.
func (g *grant) add(epoch protocol.Epoch, until time.Duration) {
	if epoch > g.epoch {
		*g = grant{epoch: epoch}
	}
	if epoch == g.epoch {
		g.until = max(g.until, until)
	}
}

type ack struct {
	id   int
	host string
	at   time.Duration
}

func (w *world) ack(id int, host string) {
	if w.sites {
		w.checkAck(id, w.hosts[host])
	}
	w.acked = append(w.acked, ack{id: id, host: host, at: w.now})
	if n := len(w.ids); n == 0 || w.ids[n-1] < id {
		w.ids = append(w.ids, id)
		return
	}
	i, _ := slices.BinarySearch(w.ids, id)
	w.ids = slices.Insert(w.ids, i, id)
}

// recordRelease records a release.
func (l *ledger) recordRelease(e protocol.Epoch, everything bool) {
	if l.released == nil {
		l.released = map[protocol.Epoch]bool{}
	}
	l.released[e] = l.released[e] || everything
}

// grantExpired reports whether a lease has expired, allowing for clock drift.
func (w *world) grantExpired(g grant) bool {
	return g.until <= w.now+w.record.LongestLease*21/1000
}

// missingWrites lists the acknowledged writes that a database does not have.
func (w *world) missingWrites(d *database) []int {
	var missing []int
	log := d.log
	for _, id := range w.ids {
		for len(log) > 0 && log[0] < id {
			log = log[1:]
		}
		if (len(log) == 0 || log[0] != id) && !w.forgiven[id] {
			missing = append(missing, id)
		}
	}
	return missing
}

// firstLost returns who acknowledged the first lost write, and when.
func (w *world) firstLost(lost []int) ack {
	i := slices.IndexFunc(w.acked, func(a ack) bool { return a.id == lost[0] })
	return w.acked[i]
}

// checkApplied checks the invariants of an accepted command, and records any accepted loss.
func (w *world) checkApplied(before, after pair.Record, body pair.Body) {
	if w.fleet != nil {
		w.fleet.trackChange(before, after)
	}
	switch body.(type) {
	case pair.Promote, pair.PromoteReplica:
		w.beginPromotion(&before, &after)
	}
	w.checkStatedLoss(&before, &after)
	if w.sites {
		w.checkReplicaCommand(&before, body)
	}
	for _, h := range w.parts {
		_, listed := after.Host(h.id())
		if p := after.Procedure; p != nil && p.Kind == pair.KindUpgrade || before.IsOutdated(h.id()) {
			h.missedUpgrade = !listed || h.missedUpgrade && h.db.isForeign(w.primary().db)
		}
	}
	if after.Epoch < before.Epoch || after.Revision < before.Revision {
		w.violate("epoch or revision went back")
	}
	moved := after.Primary != before.Primary && !before.SiteLeasesWithheld() // there the site lease has expired
	if a, ok := body.(pair.Adopt); ok && a.Override && !w.hosts[string(before.Primary)].alive {
		// Rule R18: the host already accepts writes, on the operator's word, so a later record would protect nothing.
		file := w.hosts[string(after.Primary)].file
		moved = moved && (!file.Override || file.Primary != string(after.Primary))
	}
	_, released := w.released[before.Epoch]
	if g := w.lease; moved && g.epoch == before.Epoch && !released && !w.grantExpired(g) {
		// Not yet two primaries, but nothing prevents them.
		w.violate("epoch %d moves the right while a lease of epoch %d runs until %v", after.Epoch, g.epoch, g.until)
	}
	switch b := body.(type) {
	case pair.Promote:
		p := before.Procedure
		accepted := p != nil && p.AcceptLoss && p.Epoch == before.Epoch
		if before.Right == pair.RightSole && !accepted && !w.released[before.Epoch] {
			w.violate("the sole right of epoch %d was superseded without an operator and without a release", before.Epoch)
		}
		if db := w.hosts[string(after.Primary)].db; b.Forced || accepted && db.strict {
			w.acceptLoss(w.missingWrites(db))
		}
	case pair.Reinstate:
		if strings.Contains(b.Cause, "accepted the loss") { // an operator keeps an older primary; no field records that
			w.acceptLoss(w.missingWrites(w.primary().db))
		}
	case pair.EndProcedure:
		if b.Done && before.Procedure != nil {
			w.counts[before.Procedure.Kind.String()+" done"]++
		}
	case pair.Adopt:
		if w.reverted && w.lease.epoch >= after.Epoch { // its holder has forgotten it, and the epoch is used again
			w.lease = grant{}
		}
		for _, m := range after.Hosts() {
			if w.reverted && !w.hosts[string(m.Host)].known { // a restore voids the marks if an epoch file is lost
				w.acceptLoss(w.missingWrites(w.primary().db))
			}
			// A host may have broken glass since the report on which the leader decided. The next one records that.
			f := w.hosts[string(m.Host)].file
			seen := w.hosts[string(m.Host)].epochAtDecision
			unreported := f.Override && (w.cuts[string(m.Host)+">w"] || seen > 0 && seen < f.Epoch)
			// A restored witness may record a break glass a second time, with the same result.
			repeated := b.Override && f.Epoch == after.Epoch && f.Primary == string(after.Primary)
			if f.Epoch >= after.Epoch && !unreported && !repeated {
				w.violate("epoch %d was adopted, and %s remembers epoch %d", after.Epoch, m.Host, f.Epoch)
			}
		}
	}
}

func (w *world) acceptLoss(lost []int) {
	if w.forgiven == nil {
		w.forgiven = map[int]bool{}
	}
	for _, id := range lost {
		w.forgiven[id] = true
	}
}

// checkOpened checks G2 at the moment when a database becomes the primary: its log has every acknowledged write,
// unless an operator accepted the loss.
func (w *world) checkOpened(d *database) {
	w.finishPromotion(d)
	if d.bound > 0 && !d.strict {
		w.acceptBoundedLoss(d)
	}
	if lost := w.missingWrites(d); len(lost) > 0 && !w.asIs && !w.reverted {
		a := w.firstLost(lost)
		w.violate("G2: %s opens without %d acknowledged writes, the first by %s at %v", d.h.name, len(lost), a.host, a.at)
	}
}

// acceptBoundedLoss accepts the loss of writes that an engine that cannot hold commits acknowledged alone, within
// its stated bound.
func (w *world) acceptBoundedLoss(d *database) {
	var within []int
	for _, id := range w.missingWrites(d) {
		i := slices.IndexFunc(w.acked, func(a ack) bool { return a.id == id })
		if at := w.acked[i].at; at >= w.aloneAt && at <= w.aloneAt+d.bound {
			within = append(within, id)
		}
	}
	w.acceptLoss(within)
	w.withinBound += len(within)
}

// checkPromiseKept checks, when a database becomes the primary, that its host's promise as a mirror has expired.
func (w *world) checkPromiseKept(h *host) {
	if h.file.Override && h.reverts > 0 && w.now >= h.promisedAt+h.file.Longest {
		return // a reverted host cannot know of a longer lease, and the operator has confirmed that its holder is off
	}
	if g := h.promise; g.epoch < h.file.Epoch && !w.grantExpired(g) {
		w.violate("%s opens epoch %d while its promise of epoch %d runs until %v", h.name, h.file.Epoch, g.epoch, g.until)
	}
}

// checkRenew checks that the holder's deadline, plus the fence's own time, precedes the end of the lease on the
// granter's clock (rule R1).
func (w *world) checkRenew(h *host, r lease.Renew) {
	epoch := r.Epoch
	if r.Endless || epoch < w.lease.epoch || w.sites && h.mayEndWithSiteLease() {
		return
	}
	ends := w.now + h.toWorldTime(r.Until.Sub(h.now()))
	if !h.kernel {
		ends += pair.MinimumGuard
	}
	for _, p := range w.parts {
		if p.promise.epoch > epoch || p.promise.epoch == epoch && ends <= p.promise.until {
			return
		}
	}
	if w.lease.epoch != epoch || ends > w.lease.until {
		w.violate("%s may serve epoch %d until %v, the leases end before", h.name, epoch, ends)
	}
}

// checkOnePrimary checks that at most one primary accepts writes.
func (w *world) checkOnePrimary() {
	open := 0
	for _, h := range w.parts {
		if h.db.isOpen() {
			open++
		}
	}
	if open > 1 {
		w.violate("G1: two hosts run as primary")
		w.queue = nil
	}
	w.checkCopies(open)
}

// firstAck returns when the host acknowledged its first write at or after from.
func (w *world) firstAck(host string, from time.Duration) time.Duration {
	for _, a := range w.acked {
		if a.host == host && a.at >= from {
			return a.at
		}
	}
	return -1
}

// longestGap returns the longest time without an acknowledged write since from.
func (w *world) longestGap(from time.Duration) time.Duration {
	last, longest := from, time.Duration(0)
	for _, a := range w.acked {
		if a.at >= from {
			longest, last = max(longest, a.at-last), a.at
		}
	}
	return max(longest, w.now-last)
}

// mayEndWithSiteLease reports whether the host's deadline may be that of a site lease, on top of a sole right.
func (h *host) mayEndWithSiteLease() bool {
	return h.state.File.Site.Standby != "" && h.state.Status(h.now()).Right != lease.RightLeased
}
