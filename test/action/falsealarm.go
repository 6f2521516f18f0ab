package action

import (
	"fmt"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
)

const (
	// A plan has loadRounds rounds of loadPeriod, which is longer than the agent watches a disk or a silent server.
	loadRounds, loadPeriod = 4, "60s"
	// readyUnderLoadTimeout is for how long the lab waits for a busy pair to be ready, before it ends the loads.
	readyUnderLoadTimeout = 15 * time.Second
)

// drawLoads draws rounds of loads that run together on healthy hosts.
func (g *generator) drawLoads(pool []Action) string {
	var rounds []string
	for range loadRounds {
		picked, round := g.pick(pool, 1+g.IntN(3)), ""
		for _, a := range pool { // in the order of the catalog
			if slices.ContainsFunc(picked, func(b Action) bool { return a.Name == b.Name }) {
				round += strings.ReplaceAll(a.Form, "%", a.Name) + " "
			}
		}
		rounds = append(rounds, round+loadPeriod)
	}
	plan := hardwareForm + strings.Join(rounds, " repair ") + " prove-no-alarm"
	return strings.Join(strings.Fields(g.expand(plan)), " ")
}

// proveNoAlarm requires that the product has taken no load for a fault. It then loses the primary: under load if the
// pair says that it is ready, and otherwise when the loads have ended.
func proveNoAlarm(c *Call) {
	isReady := func() bool { return c.isReadyFor(readyPeriod) }
	if !c.Within(readyUnderLoadTimeout, isReady) {
		c.Logf("not ready under load: %s", formatReasons(c.Seen()))
		c.endLoads()
		c.Await("the pair is ready after the loads", isReady)
	}
	c.Figures["longest pause"] = c.Clients.Gap(c.calls[0].began, time.Now())
	alarms := findAlarms(c.listSamples(), nil)
	for _, h := range c.Lab.Pair.AllHosts() {
		if started, _ := h.Starts(); started > 1 {
			alarms = append(alarms, fmt.Sprintf("the agent of %s was started %d times", h.Name, started))
		}
	}
	blind := c.findLongestGap()
	c.Expect(check.Inconclusive, blind <= maxBlindTime, "the lab may have missed a warning: it saw no state for %v", blind)

	c.checked = c.resolve("mirror").Hosts
	lostAt := time.Now()
	c.Play("power-cut@primary") // at once, because a busy pair may not stay ready
	claim := c.claim
	c.Expect(check.Inconclusive, claim != nil, "the pair was no longer ready")
	if c.Play("served"); claim != nil && !c.findCommit(nil, claim.From).IsZero() {
		c.Figures["failover"] = c.findCommit(nil, claim.From).Sub(claim.From)
	}
	c.endLoads()

	before := slices.DeleteFunc(c.ReadEvents(), func(e *witnessv1.Event) bool { return e.GetAt().AsTime().After(lostAt) })
	for _, alarm := range append(alarms, findAlarms(nil, before)...) {
		c.Expect(check.Progress, false, "false alarm: %s", alarm)
	}
}

// maxBlindTime is shorter than any warning about a sick host lasts.
const maxBlindTime = 10 * time.Second

// findLongestGap returns the longest time between two samples.
func (w *watcher) findLongestGap() (longest time.Duration) {
	samples := w.listSamples()
	for i := 1; i < len(samples); i++ {
		longest = max(longest, samples[i].answered.Sub(samples[i-1].answered))
	}
	return longest
}

// findAlarms returns what must not happen on healthy hosts: a change of primary, a restart of a database, or a warning
// about a sick host.
func findAlarms(samples []sample, events []*witnessv1.Event) (alarms []string) {
	for _, e := range events {
		if slices.Contains([]string{"PROMOTED", "REINSTATED", "PROCEDURE_STARTED"}, e.GetKind()) {
			alarms = append(alarms, fmt.Sprintf("%s %s: %s", e.GetAt().AsTime().Format(timeFormat), e.GetKind(), e.GetCause()))
		}
	}
	runs, warned := map[string]string{}, map[[2]string]bool{}
	for _, s := range samples {
		at := s.answered.UTC().Format(timeFormat)
		for _, h := range s.GetHosts() {
			run, last := h.GetReport().GetEngine().GetRun(), runs[h.GetHost()]
			if run == "" {
				continue
			}
			if runs[h.GetHost()] = run; last != "" && run != last {
				alarms = append(alarms, fmt.Sprintf("%s the database of %s was restarted", at, h.GetHost()))
			}
		}
		for _, w := range listSickWarnings(s.Pair) {
			if key := [2]string{w.Host, w.Code}; !warned[key] {
				warned[key], alarms = true, append(alarms, fmt.Sprintf("%s %s on %s: %s", at, w.Code, w.Host, w.Text))
			}
		}
	}
	return alarms
}
