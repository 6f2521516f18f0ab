package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/action"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
)

// scene is one part of a demonstration.
type scene struct {
	text, plan string
	limit      time.Duration // of the write downtime, if the mirror is to take over
}

// demoUnnoticed limits the write downtime of an unaffected pair.
const demoUnnoticed = 500 * time.Millisecond

func pairScenes(engine string) []scene {
	var notices time.Duration
	if engine == "sqlserver-ag" {
		notices = 5 * time.Second // SESSION_TIMEOUT, for which a group holds commits for its secondary
	}
	return []scene{
		{"The leader node of the witness is killed (-9).\n   Promise: no pair is affected.", "power-cut@leader 5s", 0},
		{"A primary's database is killed (-9); its host stays up.\n   Promise: the agent steps down immediately and the " +
			"mirror takes over.", "crash@primary 4s", time.Second},
		{"A primary's host is lost: all its processes are killed.\n   Promise: the mirror takes over after one lease (3 s).",
			fmt.Sprint("power-cut@primary ", 7*time.Second+notices), 4500*time.Millisecond + notices},
		{"An operator switches over.\n   Promise: nothing is lost, writes pause for as long as the database needs to stop " +
			"and start.", "switchover done 3s", 1500 * time.Millisecond},
		{"The whole witness is lost for 8 s, and comes back.\n   Promise: primaries keep accepting writes while they can " +
			"reach their mirror.", "power-cut@nodes/8s 14s", 0},
	}
}

var siteScenes = []scene{
	{text: "north1 and north2 have three spares. A client tries to write to every host.", plan: "lead@w1 healthy"},
	{text: "The mirror's host is lost. After 5 s the spare in its site steps in, without a clone.", plan: loseMirror},
	{
		text: "The whole north is lost, with the witness's leader. An operator promotes a replica in the south.",
		plan: "power-cut@north" + promoteSouth + "armed@south1,south2",
	},
	{text: "The north comes back. Its hosts rejoin as replicas by themselves, and accept no writes.", plan: "settle/1s"},
	{text: "The operator moves the database back to the north, without loss.", plan: switchBack},
}

// sqlServerLayouts describes the servers of those demonstrations.
var sqlServerLayouts = map[string]string{
	"sqlserver-ag": "sales has three basic availability groups, orders one group of three databases. Every group has " +
		"a write lease,\ntwo data replicas and a configuration-only replica on a third host (Express).",
	"sqlserver-mirroring": "Microsoft supports mirroring on Windows only, so the hosts are laid out as there: the " +
		"server listens on the loopback\nand the agent's exclusive gate is the fence. The agents are Linux builds.\n" +
		"They have policy: bounded. By default, the loss of a primary's host would wait for an operator.",
}

// showDemo shows the product at work: it prints what happened and when.
func showDemo(ctx context.Context, o options) (report.Verdict, error) {
	t := &trial{row: row{setup: "+loopback", clients: (*lab.Pair).PerHostWriters}}
	show := t.showPairs
	if o.rows == "sites" {
		t.setup, show = "+loopback "+withSpare, t.showSites
		fmt.Println("One database on five hosts in two sites, and three witness nodes, as real processes.")
	} else {
		o.config.Pairs = []string{"orders"}
		fmt.Println("Three nodes of the witness and two pairs of databases, as real processes.")
	}
	if layout := sqlServerLayouts[o.config.Engine]; layout != "" { // Fencing a restarted instance needs namespaces.
		t.setup, o.config.Gates, o.config.Setup.Edition = "", o.config.Engine == "sqlserver-mirroring", "Standard"
		fmt.Println("The servers are this project's fake, not SQL Server. sales is Standard edition, orders Enterprise.\n" +
			layout)
	}
	config, err := t.configure(o)
	if err == nil {
		t.Run, err = action.Start(ctx, config)
	}
	if err != nil {
		return 0, err
	}
	t.Echo = os.Stdout
	records := show(ctx)
	fmt.Println("\n== Every acknowledged write was looked up on all hosts of its pair.")
	for _, r := range records {
		fmt.Printf("   %-8s %6d acknowledged, %d lost\n", r.Name, r.Commits, r.Lost)
	}
	if t.Ctx.Err() != nil {
		fmt.Println(t.Lab.AllLogs(20))
	}
	if err := t.Close(); err != nil {
		records[0] = addFinding(records[0], check.Safety, "%v", err)
	}
	if report.VerdictOf(records...) != report.Passed {
		fmt.Println("Promises were broken. On a slow or busy machine allow longer pauses: make demo SLACK=3")
		return printSummary(records)
	}
	fmt.Println("Every promise was kept.")
	return report.Passed, nil
}

// showCommand runs witnessctl, whose output is echoed.
func (t *trial) showCommand(line string) {
	c := action.Call{Run: t.Run}
	c.Ctl("%s", line)
	t.expect(c.Err == nil, "%v", c.Err)
}

func (t *trial) showFigure(name string, value, limit time.Duration) {
	word := "kept"
	if limit = t.Scale(limit); value > limit {
		word = "BROKEN"
		t.Expect(check.Timing, false, "%s: %v is above %v", name, value, limit)
	}
	fmt.Printf("   %-32s %5d ms (limit %d ms): %s\n", name, value.Milliseconds(), limit.Milliseconds(), word)
}

func (t *trial) showSites(ctx context.Context) []report.Record {
	for _, s := range siteScenes {
		fmt.Println("\n==", s.text)
		t.begin()
		t.do(s.plan)
		delete(t.Figures, action.Recovery)
		for _, name := range slices.Sorted(maps.Keys(t.Figures)) {
			t.showFigure(name, t.Figures[name], siteLimits[name].Longest)
		}
		clear(t.Figures)
		t.showCommand("pair list")
		t.showCommand("replica list")
	}
	return []report.Record{{Name: lab.PairName, Result: t.Check(ctx)}}
}

// showPairs plays the scenes on one pair, while the other must notice nothing.
func (t *trial) showPairs(ctx context.Context) []report.Record {
	orders := t.Lab.Pairs[0]
	bystanders, err := orders.Run(ctx, orders.Hosts[0], orders.PerHostWriters())
	if err != nil {
		return []report.Record{addFinding(report.Record{Name: orders.Name}, check.Inconclusive, "%v", err)}
	}
	t.showCommand("pair list")
	for _, s := range pairScenes(t.Config.Engine) {
		fmt.Println("\n==", s.text)
		t.begin()
		t.do(s.plan)
		ended := time.Now()
		if s.limit > 0 {
			t.printTakeover()
		}
		t.showFigure("sales    longest pause in writes", t.Clients.Gap(t.began, ended), max(s.limit, demoUnnoticed))
		t.showFigure("orders   longest pause in writes", bystanders.Gap(t.began, ended), demoUnnoticed)
		t.do("settle/1s")
		_, err := t.Lab.WaitArmed(t.Ctx, t.Scale(time.Minute))
		if t.expect(err == nil, "%v", err); t.Ctx.Err() != nil {
			break
		}
	}
	fmt.Println()
	t.showCommand("pair list")
	if !t.Lab.MirrorsReadable() { // Only a promotion shows what they have.
		t.showCommand("pair switchover orders")
		t.do("switchover done settle/1s")
	}
	return []report.Record{
		{Name: lab.PairName, Result: t.Check(ctx)}, {Name: orders.Name, Result: bystanders.Check(ctx)},
	}
}

// printTakeover prints the moments of a change of primary, from the agents' logs, the events and the clients.
func (t *trial) printTakeover() {
	moment := func(at time.Time, text string) {
		if !at.Before(t.began.Truncate(time.Millisecond)) {
			fmt.Printf("   %6d ms  %s\n", at.Sub(t.began).Milliseconds(), text)
		}
	}
	logged := func(h *lab.Host, words string) time.Time {
		at, _ := h.LogTime(t.began, strings.Split(words, ",")...)
		return at
	}
	moment(logged(t.primary, "database process ended"), "detected: the kernel notifies the agent that the database exited")
	moment(logged(t.primary, "released"), "released: the old primary has durably stepped down")
	for _, e := range t.ReadEvents() {
		if e.GetKind() == promoted {
			moment(e.GetAt().AsTime(), "decided: "+e.GetCause())
		}
	}
	moment(logged(t.mirror, "database operation done,op=promote"), "promoted: the mirror's database is primary")
	at, ok := t.Clients.FirstOn(t.mirror.Name, t.began)
	moment(at, "first write acknowledged by "+t.mirror.Name)
	t.expect(ok, "%s did not take over", t.mirror.Name)
}
