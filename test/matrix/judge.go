package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// ack is one acknowledged commit.
type ack struct {
	host     string
	sent, at time.Time
	outside  bool // from an outside client
	user     bool // from a multi-host client
}

// event is an entry in the witness's history.
type event struct {
	kind string
	host string
}

// The event kinds that reveal a decision.
const (
	promoted   = "PROMOTED"
	reinstated = "REINSTATED"
	exposed    = "EXPOSED"
)

// observation is the input for judging a run. It is plain data, so judging can be tested without a fault.
type observation struct {
	primary                string // before
	began, repaired, until time.Time
	acks                   []ack // in the order of their arrival
	facts                  []event
}

// longestOutage returns the longest time between from and until without an acknowledged commit that counts, the ends
// included.
func longestOutage(acks []ack, from, until time.Time, counts func(ack) bool) time.Duration {
	last, longest := from, time.Duration(0)
	for _, a := range acks {
		if !counts(a) || a.at.Before(from) || a.at.After(until) {
			continue
		}
		longest, last = max(longest, a.at.Sub(last)), a.at
	}
	return max(longest, until.Sub(last))
}

func isOutside(a ack) bool { return a.outside }

func isMultiHost(a ack) bool { return a.user }

// timeToResume returns the delay from after to the first matching commit.
func (s observation) timeToResume(after time.Time, counts func(ack) bool) (time.Duration, bool) {
	for _, a := range s.acks {
		if counts(a) && a.at.After(after) {
			return a.at.Sub(after), true
		}
	}
	return 0, false
}

// turn is a stretch of commits that one host acknowledged and no other.
type turn struct {
	host string
	acks []ack
}

func splitTurns(acks []ack) []turn {
	var list []turn
	for _, a := range acks {
		if len(list) == 0 || list[len(list)-1].host != a.host {
			list = append(list, turn{host: a.host})
		}
		last := &list[len(list)-1]
		last.acks = append(last.acks, a)
	}
	return list
}

// fastestReturn is a lower bound on the time for a failover and a failback.
const fastestReturn = 300 * time.Millisecond

// countSplitBrain counts commits that a host acknowledged out of turn: without a recorded promotion, or between
// two commits of the other host less than fastestReturn apart. late counts those sent before the other host's
// turn: the commit was released too late, or a slow link delayed the response.
func (s observation) countSplitBrain() (certain, late int) {
	allowed := []string{s.primary}
	for _, f := range s.facts {
		if f.kind == promoted {
			allowed = append(allowed, f.host)
		}
	}
	list, next := splitTurns(s.acks), 0
	for i, t := range list {
		n := slices.Index(allowed[next:], t.host)
		between := i > 0 && i+1 < len(list) && list[i+1].acks[0].at.Sub(lastAck(list[i-1]).at) < fastestReturn
		if n >= 0 && !between {
			next += n
			continue
		}
		for _, a := range t.acks {
			if i > 0 && a.sent.Before(list[i-1].acks[0].at) {
				late++
			} else {
				certain++
			}
		}
	}
	return certain, late
}

func lastAck(t turn) ack { return t.acks[len(t.acks)-1] }

// countMoves counts the changes of primary.
func (s observation) countMoves() int {
	n, at := 0, s.primary
	for _, f := range s.facts {
		if f.kind == promoted && f.host != at {
			n, at = n+1, f.host
		}
	}
	return n
}

func (s observation) countEvents(kind string) int {
	n := 0
	for _, f := range s.facts {
		if f.kind == kind {
			n++
		}
	}
	return n
}

// judge compares what was seen with what is documented.
func (s observation) judge(d decision) result {
	slices.SortFunc(s.acks, func(a, b ack) int { return a.at.Compare(b.at) })
	res := result{At: s.began.UTC().Truncate(time.Second), Moves: s.countMoves()}
	res.Outage = longestOutage(s.acks, s.began, s.until, isOutside).Milliseconds()
	res.Users = longestOutage(s.acks, s.began, s.until, isMultiHost).Milliseconds()
	res.Twice, res.Late = s.countSplitBrain()
	for _, f := range s.facts {
		res.Steps = append(res.Steps, f.kind)
	}
	wrong := func(format string, args ...any) { res.Wrong = append(res.Wrong, fmt.Sprintf(format, args...)) }
	switch n := res.Moves; {
	case d.epoch == moves && n == 0:
		wrong("the mirror did not take over")
	case d.epoch == moves && n > 1:
		wrong("the primary changed %d times", n)
	case (d.epoch == stays || d.epoch == sameHost) && n > 0:
		wrong("the mirror took over")
	case d.epoch == stays && s.countEvents(reinstated) > 0:
		wrong("the primary stepped down and was re-promoted")
	}
	switch n := s.countEvents(exposed); {
	case d.right == sole && n == 0:
		wrong("the primary was not exposed")
	case d.right == leased && n > 0:
		wrong("the primary was exposed")
	}
	s.judgeService(d, &res, wrong)
	return res
}

// judgeService checks write availability during and after the fault.
func (s observation) judgeService(d decision, res *result, wrong func(string, ...any)) {
	back, ok := s.timeToResume(s.repaired, isOutside)
	if !ok {
		wrong("nothing was acknowledged after the repair")
	}
	if d.service == anyService {
		return
	}
	if d.service == stops {
		res.Outage = back.Milliseconds()
		users, _ := s.timeToResume(s.repaired, isMultiHost)
		res.Users = users.Milliseconds()
		n := 0
		for _, a := range s.acks {
			if a.at.After(s.began.Add(d.stopsWithin)) && a.at.Before(s.repaired) {
				n++
			}
		}
		if n > 0 {
			wrong("%d commits were acknowledged later than %v after the fault began", n, d.stopsWithin)
		}
		return
	}
	// Writes must resume while a long fault is still active.
	if most := d.servesWithin; s.repaired.Sub(s.began) > most+time.Second {
		first, served := s.timeToResume(s.began.Add(most), isOutside)
		if !served || s.began.Add(most+first).After(s.repaired) {
			wrong("nothing was acknowledged from %v after the fault until the repair", most)
		}
	}
}

// median sorts list and returns its median.
func median(list []int64) int64 {
	slices.Sort(list)
	return list[len(list)/2]
}

func collectValues(runs []result, of func(result) int64) []int64 {
	var list []int64
	for _, r := range runs {
		list = append(list, of(r))
	}
	return list
}

func outageOf(r result) int64 { return r.Outage }

func redundancyOf(r result) int64 { return r.Redundancy }

// checkResults returns all violations. Time limits are multiplied by slack, for slow or busy machines.
func checkResults(all results, slack int) error {
	var bad []error
	for _, r := range renderedRows(all.engine()) {
		runs := all.forRow(r.flag)
		if len(runs) == 0 {
			continue
		}
		add := func(format string, args ...any) {
			bad = append(bad, fmt.Errorf("%s: %s", r.flag, fmt.Sprintf(format, args...)))
		}
		for n, x := range runs {
			if !x.hasFailed(slack) {
				continue
			}
			name := cmp.Or(x.Faults, fmt.Sprintf("run %d", n+1))
			add("%s: lost %d, acknowledged by two %d, armed again after %d ms %q", name, x.Lost, x.Twice, x.Redundancy,
				append(slices.Clone(x.Wrong), x.Broken...))
		}
		r.limit, r.most, r.back = r.limit*time.Duration(slack), r.most*time.Duration(slack), r.back*time.Duration(slack)
		limit, what := r.limit, "median outage"
		if len(runs) == 1 { // -short: a single run is not a median, and machines differ by more than 50 %
			limit, what = 2*limit, "single outage"
			if r.load > 0 { // the load takes whatever the machine has: up to 1.9 s were seen where a median was 0.6 s
				limit = 3 * r.limit
			}
		}
		if m := median(collectValues(runs, outageOf)); limit > 0 && m > limit.Milliseconds() {
			add("%s %d ms is above %v", what, m, limit)
		}
		list := collectValues(runs, outageOf)
		if longest := slices.Max(list); r.most > 0 && longest > r.most.Milliseconds() {
			add("an outage of %d ms is above %v", longest, r.most)
		}
		if m := median(collectValues(runs, redundancyOf)); r.back > 0 && len(runs) > 1 && m > r.back.Milliseconds() {
			add("median time until there was a synchronous mirror again, %d ms, is above %v", m, r.back)
		}
	}
	for _, d := range all.Drawn {
		if len(d.Broken) > 0 {
			bad = append(bad, fmt.Errorf("combination %s: %s", d.States, strings.Join(d.Broken, "; ")))
		}
	}
	return errors.Join(bad...)
}
