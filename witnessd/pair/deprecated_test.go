package pair_test

import (
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// reportHealthy sends random reports in which the primary serves and the mirror grants it leases.
func (c *oracle) reportHealthy(t *rapid.T) {
	for _, host := range []pair.HostID{c.r.Primary, c.r.Mirror} {
		r := c.buildReport(t)
		r.Host, r.Member.Host, r.Epoch = host, host, c.r.Epoch
		r.Request, r.Released, r.PartnerReleased, r.Serving, r.Promise = pair.RequestNone, 0, 0, true, time.Second
		for again := true; again; c.seq++ {
			r.Sequence = c.seq
			c.step(&pair.ReportReceived{Report: r, Receipt: c.now, Slower: rapid.SampledFrom([]int{0, 900}).Draw(t, "slower")})
			again = c.pending != nil
			c.resolvePending(true)
		}
	}
}

// repeatReport resends a host's last report before anything is due, and reports whether Repeat accepted it.
func (c *oracle) repeatReport(t *rapid.T, hasReport *[2]pair.Revision) bool {
	due, place := pair.Due(c.r, c.w, c.now), rapid.IntRange(0, 1).Draw(t, "place")
	if !pair.Steady(c.r, c.w, c.now) || hasReport[place] != c.r.Revision {
		return false
	}
	c.now = pair.Instant(rapid.Int64Range(int64(c.now), int64(due-1)).Draw(t, "then"))
	c.seq++
	last := c.w.Seen[place]
	a := pair.Repeated{
		Member: place, Receipt: c.now, Sequence: rapid.SampledFrom([]uint64{c.seq, c.seq, c.seq, 1}).Draw(t, "sequence"),
		TermHeard: rapid.SampledFrom([]pair.Term{last.Report.TermHeard, c.term}).Draw(t, "term"),
		Slower:    rapid.SampledFrom([]int{last.Slower, last.Slower, 0}).Draw(t, "slower"),
		Pulse: pair.Pulse{Position: c.seq, Shown: c.seq,
			Promise: rapid.SampledFrom([]time.Duration{0, 1, time.Minute}).Draw(t, "promise")},
	}
	r := last.Report
	r.Sequence, r.TermHeard, r.Promise, r.Engine.Position, r.Shown = a.Sequence, a.TermHeard, a.Promise, a.Position, a.Shown
	short, want := c.w, c.w
	done := short.Repeat(a)
	c.step(&pair.ReportReceived{Report: r, Receipt: a.Receipt, Slower: a.Slower})
	if done {
		want = c.w
	}
	if !reflect.DeepEqual(short, want) || done && (!pair.Steady(c.r, c.w, c.now) || pair.Due(c.r, c.w, c.now) < due) {
		t.Fatalf("repeated %v: %+v\n%+v\nwant\n%+v", done, a, short, want)
	}
	return done
}

// TestRepeatIsStep checks that Repeat and Step have the same effect for an unchanged report.
func TestRepeatIsStep(t *testing.T) {
	repeated := 0
	rapid.Check(t, func(t *rapid.T) {
		c := newNotebook(t)
		var hasReport [2]pair.Revision // of the record when a host's last report was stepped
		moves := c.randomActions()
		moves["recover"] = func(t *rapid.T) {
			c.t = t
			c.reportHealthy(t)
			c.reportHealthy(t)
			hasReport = [2]pair.Revision{c.r.Revision, c.r.Revision}
		}
		moves["repeat"] = func(t *rapid.T) {
			c.t = t
			for range 4 {
				if c.repeatReport(t, &hasReport) {
					repeated++
				}
			}
		}
		t.Repeat(moves)
	})
	if repeated == 0 {
		t.Error("no report took the fast path")
	}
}
