package arbiter

import (
	"slices"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// repeatable are the last reports of a pair's hosts, in the order of its members, as long as the pair is steady and
// saying them again decides nothing. Heartbeats that say nothing new share these very reports.
type repeatable [2]*Report

// remember takes note of a report that has just been stepped; whole says that nothing of it is left to be done.
func (ps *pairState) remember(r *Report, heard *pair.Heard, whole bool) {
	member := ps.member(heard.Report.Host)
	seen := &ps.watch.Seen[member]
	taken := seen.At == heard.Receipt && seen.Report.Sequence == heard.Report.Sequence // it was not overtaken
	ps.repeatable[member] = nil
	if whole && taken && r.Pair == ps.record.ID && ps.steady {
		ps.repeatable[member] = r
	}
}

// repeat tells a pair that a report says nothing new; nil: there is more to it than that.
func (t *Term) repeat(h *host, b *beat, i int) *pairState {
	if b.Pulses == nil {
		return nil
	}
	for _, ps := range h.pairs {
		member := slices.Index(ps.repeatable[:], &b.Reports[i])
		if member >= 0 && t.now < ps.decides && ps.watch.Repeat(pair.Repeated{
			Member: member, Sequence: b.Sequence, TermHeard: b.TermHeard, Receipt: b.receipt, Slower: t.slower(),
			Pulse: b.Pulses[i],
		}) {
			ps.stepped = t.now
			return ps
		}
	}
	return nil
}
