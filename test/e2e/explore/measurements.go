package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/action"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

// measurementRows returns rows that need a quiet machine, and are not in the failure matrix.
func measurementRows() []row {
	list := []row{{
		name: "drills", text: "both kinds of drills under load; they report the downtime that clients see",
		setup: "load", plan: "measured-drill=switchover@a measured-drill=pull-plug@a", clients: (*lab.Pair).PlainWriters,
	}}
	for _, trip := range []string{"50ms", "100ms", "200ms"} {
		for _, w := range [][3]string{
			{"quiet", "no fault", "heartbeats@a,b/40s"},
			{"leader", "leader killed", "power-cut@w1 elected@w2,w3 elapsed=election"},
			{"host", "primary's host lost", "power-cut@a commit@b elapsed=failover"},
			{"site", "primary's host and leader lost", "power-cut@a,w1 commit@b elapsed=failover"},
			{"link", "the pair's sites cut apart, with the leader at the mirror's; no failover",
				"lead@w2 3s mark cut=b,w2@a,w1 20s downtime=pause commit@a"},
		} {
			list = append(list, row{
				name: "distant-" + trip + "-" + w[0], text: "three sites " + trip + " apart: " + w[1], group: "distant",
				setup: "+lines +wide +small-wal apart=" + trip + " lead@w1 5s armed@a,b", clients: (*lab.Pair).PlainWriters,
				plan: w[2] + " 1s repair apart=0s", // a distant mirror may need minutes to rejoin
			})
		}
	}
	return list
}

// spreadSites puts a node and a host at each of two sites, and a node at a third. The argument is the round-trip time.
func (t *trial) spreadSites(c *action.Call) {
	trip, err := time.ParseDuration(c.Arg)
	n, h, away := t.Lab.Nodes, t.Lab.Pair.Hosts, trip/4
	t.Must(err, t.Lab.Spread(lab.Site{Nodes: n[:1], Hosts: h[:1], Away: away},
		lab.Site{Nodes: n[1:2], Hosts: h[1:], Away: away}, lab.Site{Nodes: n[2:], Away: away}))
}

// awaitElection waits until one of the target's nodes answers as the leader.
func (t *trial) awaitElection(c *action.Call) {
	err := testenv.PollEvery(t.Ctx, 5*time.Millisecond, time.Minute, func() error {
		return testenv.Want(slices.ContainsFunc(c.Nodes, func(n *lab.Node) bool {
			status, err := n.Status(t.Ctx)
			return err == nil && status.GetLeader() == n.ID && status.GetReady()
		}), "no leader was elected")
	})
	t.reached = time.Now()
	t.expect(err == nil, "%v", err)
}

// measureHeartbeats records each host's mean time until the witness answers, and prints the number of elections.
func (t *trial) measureHeartbeats(c *action.Call) {
	read := func(h *lab.Host) (seconds, count float64) {
		text, err := h.Metrics()
		for line := range strings.Lines(text) {
			_, _ = fmt.Sscanf(line, "witness_agent_answer_seconds_sum %g", &seconds)
			_, _ = fmt.Sscanf(line, "witness_agent_answer_seconds_count %g", &count)
		}
		t.Must(err, testenv.Want(count > 0, "the metrics of %s show no answers", h.Name))
		return seconds, count
	}
	seconds, counts := make([]float64, len(c.Hosts)), make([]float64, len(c.Hosts))
	for i, h := range c.Hosts {
		seconds[i], counts[i] = read(h)
	}
	t.Sleep(c.Lasts)
	for i, h := range c.Hosts {
		sum, count := read(h)
		t.expect(count > counts[i], "no heartbeat of %s was answered", h.Name)
		t.addFigure("heartbeat of "+h.Name, time.Duration((sum-seconds[i])/max(1, count-counts[i])*float64(time.Second)))
	}
	fmt.Println("    elections:", t.Seen().GetAsOf().GetTerm()-c.Prior.GetAsOf().GetTerm())
}

// maxDrillError is how far a downtime that a drill reports may be from what the lab's clients saw.
const maxDrillError = 50 * time.Millisecond

// measureDrill runs a drill, which under load may outlast the timeout of the action drill, and checks its report.
func (t *trial) measureDrill(c *action.Call) {
	t.Retry("the dry run passes", func() error { t.Sleep(time.Second); c.Ctl("pair drill sales"); return c.Err })
	known, earlier := len(t.ReadEvents()), len(t.listHandoverGaps())
	err := t.Lab.Command(t.Ctx, "pair", "drill", lab.PairName, "--"+c.Arg, "--confirm", c.Host.Name)
	t.expect(err == nil, "%v", err)
	var result *struct {
		Away        int64 `json:"outage_ms"`
		Gap         int64 `json:"writer_gap_ms"` // the part of Away in which the drilled host accepted no writes
		Back        int64 `json:"home_outage_ms"`
		Lost, Twice int
	}
	for i, e := range t.ReadEvents() {
		if i >= known && e.GetKind() == "DRILL_DONE" {
			t.Must(json.Unmarshal([]byte(e.GetRequest()), &result))
		}
	}
	seen := t.listHandoverGaps()[earlier:]
	if result == nil || len(seen) != 2 {
		t.expect(false, "the drill's result is %v, and clients saw %d changes of primary, want 2", result, len(seen))
		return
	}
	t.Expect(check.Safety, result.Lost+result.Twice == 0, "the drill's writer lost or duplicated rows: %+v", result)
	t.addFigure(c.Arg, time.Duration(result.Away)*time.Millisecond)
	t.addFigure(c.Arg+" failback", time.Duration(result.Back)*time.Millisecond)
	for i, ms := range []int64{result.Gap, result.Back} {
		name, reported := c.Arg+[]string{"", " failback"}[i], time.Duration(ms)*time.Millisecond
		t.Expect(check.Timing, (reported-seen[i]).Abs() <= t.Scale(maxDrillError), "%s: the drill reports %v, clients saw %v",
			name, reported, seen[i])
	}
}

// listHandoverGaps returns the gaps between consecutive commits on different hosts.
func (t *trial) listHandoverGaps() (gaps []time.Duration) {
	commits := t.ListCommits()
	for i, a := range commits {
		if i > 0 && a.Host != commits[i-1].Host {
			gaps = append(gaps, a.At.Sub(commits[i-1].At))
		}
	}
	return gaps
}
