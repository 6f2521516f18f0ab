package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
)

// scene presents one row of the table on two pairs, of which at most one is affected.
type scene struct {
	row     string
	title   string
	promise string
	pair    int           // index of the affected pair; -1: none
	limit   time.Duration // of the affected pair's write downtime
	lasts   time.Duration // until the repair
	watch   time.Duration // from its beginning
}

// demoUnnoticed limits the write downtime of an unaffected pair.
const demoUnnoticed = 500 * time.Millisecond

// demoScenes returns the main faults. notices is the time the engine itself needs to detect an unreachable host.
func demoScenes(notices time.Duration) []scene {
	return []scene{
		{
			row: "leader", title: "The leader node of the witness is killed (-9).", promise: "no pair is affected (G3)",
			pair: -1, lasts: 5 * time.Second, watch: 5 * time.Second,
		},
		{
			row: "crash", title: "A primary's database is killed (-9); its host stays up.",
			promise: "the agent steps down immediately and the mirror takes over (G5)",
			pair:    0, limit: time.Second, watch: 4 * time.Second,
		},
		{
			row: "host", title: "A primary's host is lost: all its processes are killed.",
			promise: "the mirror takes over after one lease (3 s)",
			pair:    1, limit: 4500*time.Millisecond + notices, lasts: 7*time.Second + notices, watch: 7*time.Second + notices,
		},
		{
			row: "switchover", title: "An operator switches over.",
			promise: "nothing is lost, writes pause for as long as the database needs to stop and start",
			pair:    0, limit: 1500 * time.Millisecond, watch: 4 * time.Second,
		},
		{
			row: "witness", title: "The whole witness is lost for 8 s, and comes back.",
			promise: "primaries keep accepting writes while they can reach their mirror (G4)",
			pair:    -1, lasts: 8 * time.Second, watch: 14 * time.Second,
		},
	}
}

// demo shows the product at work: it prints what happened and when.
type demo struct {
	fleet   *fleet.Fleet
	clients []*fleet.Clients // indexed like fleet.Pairs
	slack   int              // limits are multiplied by it
	broken  []error
}

func showDemo(ctx context.Context, engine string, o options) error {
	if err := fleet.Install(ctx, engine, os.Stdout); err != nil {
		return err
	}
	options := fleet.Options{
		Engine: engine, Pairs: []string{"payroll", "orders"}, Log: os.Stdout, Keep: o.keep, Programs: o.programs,
	}
	where := "on loopback"
	if strings.HasPrefix(engine, "sqlserver") {
		// Fencing a restarted instance requires a network namespace per host.
		options.Namespaces, where = true, "in separate network namespaces (requires root)"
		options.Gates = engine == "sqlserver-mirroring"
		options.Made = map[string]fleet.Setup{"payroll": {Edition: "Standard"}}
	}
	fmt.Println("Three nodes of the witness and two pairs of databases, as real processes " + where + ".")
	fmt.Print(sqlServerLayout(engine))
	f, err := fleet.Start(ctx, options)
	if err != nil {
		return err
	}
	defer f.Close()
	d := &demo{fleet: f, slack: o.slack}
	if err := d.playAll(ctx, engine); err != nil {
		return fmt.Errorf("%w\n%s", err, f.AllLogs(20))
	}
	if len(d.broken) > 0 {
		return fmt.Errorf("promises were broken: %w\nOn a slow or busy machine allow longer pauses: make demo SLACK=3",
			errors.Join(d.broken...))
	}
	fmt.Println("Every promise was kept.")
	return nil
}

// sqlServerLayout describes the servers of a SQL Server demo; it is empty for other engines.
func sqlServerLayout(engine string) string {
	const fake = "The servers are this project's fake, not SQL Server. payroll is Standard edition, orders Enterprise.\n"
	switch engine {
	case "sqlserver-ag":
		return fake + "payroll has three basic availability groups, orders one group of three databases. Every group has " +
			"a write lease,\ntwo data replicas and a configuration-only replica on a third host (Express).\n"
	case "sqlserver-mirroring":
		return fake + "Microsoft supports mirroring on Windows only, so the hosts are laid out as there: the server " +
			"listens on the loopback\nand the agent's exclusive gate is the fence. The agents are the Linux build.\n"
	default:
		return ""
	}
}

func (d *demo) addFailure(format string, args ...any) {
	d.broken = append(d.broken, fmt.Errorf(format, args...))
}

func (d *demo) scaleLimit(limit time.Duration) time.Duration { return limit * time.Duration(d.slack) }

func (d *demo) playAll(ctx context.Context, engine string) error {
	took, err := d.fleet.WaitArmed(ctx, d.scaleLimit(time.Minute))
	if err != nil {
		return err
	}
	fmt.Printf("Both mirrors were cloned, caught up and armed %.1f s after the start.\n\n", took.Seconds())
	d.printPairs(ctx)
	for _, p := range d.fleet.Pairs {
		primary, _, err := p.Primary()
		if err != nil {
			return err
		}
		c, err := p.Run(ctx, primary, p.PerHostWriters())
		if err != nil {
			return err
		}
		defer c.Stop()
		d.clients = append(d.clients, c)
	}
	notices := time.Duration(0)
	if engine == "sqlserver-ag" {
		notices = 5 * time.Second // SESSION_TIMEOUT, for which a group holds commits for its secondary
	}
	for _, s := range demoScenes(notices) {
		if err := d.playScene(ctx, s); err != nil {
			return err
		}
	}
	fmt.Println("== Every acknowledged write is looked up on both hosts of its pair.")
	for i, c := range d.clients {
		c.Stop()
		if err := d.countMissingRows(ctx, d.fleet.Pairs[i], c); err != nil {
			return err
		}
		if n := c.Overlap(); n > 0 {
			d.addFailure("both hosts of %s acknowledged writes at once, %d times", d.fleet.Pairs[i].Name, n)
		}
	}
	fmt.Println()
	// Reading a mirror's rows may have required a switchover.
	if _, err := d.fleet.WaitArmed(ctx, d.scaleLimit(time.Minute)); err != nil {
		return err
	}
	d.printPairs(ctx)
	return nil
}

// playScene injects one fault and prints what happened.
func (d *demo) playScene(ctx context.Context, s scene) error {
	fmt.Printf("== %s\n   Promise: %s.\n", s.title, s.promise)
	w, _ := rowNamed(onPostgres, s.row)
	r := &run{fleet: d.fleet, pair: d.fleet.Pairs[max(s.pair, 0)]}
	var err error
	if r.primary, r.mirror, err = r.pair.Primary(); err != nil {
		return err
	}
	if r.leader, err = d.fleet.Leader(ctx); err != nil {
		return err
	}
	if err := r.recordBaseline(ctx); err != nil {
		return err
	}
	if err := clock.Sleep(ctx, 500*time.Millisecond); err != nil {
		return err
	}
	r.began = time.Now()
	inject := w.inject
	if inject == nil {
		inject = injectFor(w.fault, s.lasts)
	}
	if err := inject(ctx, r); err != nil {
		return err
	}
	if r.output != "" {
		fmt.Println(indent(r.output))
	}
	ended := r.began.Add(s.watch)
	if err := clock.Sleep(ctx, time.Until(ended)); err != nil {
		return err
	}
	if s.pair >= 0 {
		d.printTimeline(ctx, r, d.clients[s.pair])
	}
	for i, c := range d.clients {
		limit, word := d.scaleLimit(demoUnnoticed), "kept"
		if i == s.pair {
			limit = d.scaleLimit(s.limit)
		}
		pair, gap := d.fleet.Pairs[i].Name, c.Gap(r.began, ended)
		if gap > limit {
			word = "BROKEN"
			d.addFailure("writes to %s paused for %v, limit %v", pair, gap, limit)
		}
		fmt.Printf("   %-8s longest pause in writes %5d ms (limit %d ms): %s\n", pair, gap.Milliseconds(),
			limit.Milliseconds(), word)
	}
	took, err := d.fleet.WaitArmed(ctx, d.scaleLimit(time.Minute))
	if err != nil {
		return err
	}
	again := ""
	if took >= 500*time.Millisecond {
		again = fmt.Sprintf(" again after another %.1f s", took.Seconds())
	}
	fmt.Printf("   Every pair is armed%s.\n\n", again)
	return nil
}

// printTimeline prints the moments of a change of primary, from the agents' logs, the witness's history and the
// clients.
func (d *demo) printTimeline(ctx context.Context, r *run, c *fleet.Clients) {
	moment := func(at time.Time, found bool, text string) {
		if found {
			fmt.Printf("   %6d ms  %s\n", at.Sub(r.began).Milliseconds(), text)
		}
	}
	at, ok := r.primary.LogTime(r.began, "database process ended")
	moment(at, ok, "detected: the kernel notifies the agent that the database exited")
	at, ok = r.primary.LogTime(r.began, "released")
	moment(at, ok, "released: the old primary has durably stepped down")
	events, err := d.fleet.Events(ctx, r.pair.Name, r.sequence)
	if err != nil {
		d.addFailure("read events: %w", err)
	}
	for _, e := range events {
		if e.GetKind() == promoted {
			moment(e.GetAt().AsTime(), true, "decided: "+e.GetCause())
			break
		}
	}
	at, ok = r.mirror.LogTime(r.began, "database operation done", "op=promote")
	moment(at, ok, "promoted: the mirror's database is primary")
	at, ok = c.FirstOn(r.mirror.Name, r.began)
	moment(at, ok, "first write acknowledged by "+r.mirror.Name)
	if !ok {
		d.addFailure("%s did not take over", r.mirror.Name)
	}
}

// countMissingRows counts the rows that each host of a pair lacks. An unreadable mirror is promoted first.
func (d *demo) countMissingRows(ctx context.Context, p *fleet.Pair, c *fleet.Clients) error {
	primary, mirror, err := p.Primary()
	if err != nil {
		return err
	}
	for _, h := range []*fleet.Host{primary, mirror} {
		if h == mirror && !d.fleet.MirrorsReadable() {
			if out, err := d.fleet.Ctl(ctx, "pair", "switchover", p.Name, "--reason", "read the mirror's rows"); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
		}
		lost, err := missingAt(ctx, c, h)
		if err != nil {
			return err
		}
		fmt.Printf("   %-10s %6d acknowledged, %d lost\n", h.Name, len(c.Answers()), lost)
		if lost > 0 {
			d.addFailure("%s lacks %d acknowledged writes", h.Name, lost)
		}
	}
	return nil
}

// printPairs shows the fleet as an operator sees it.
func (d *demo) printPairs(ctx context.Context) {
	out, err := d.fleet.Ctl(ctx, "pair", "list")
	if err != nil {
		d.addFailure("pair list: %w", err)
	}
	fmt.Println("$ witnessctl pair list\n" + indent(out))
}

func indent(text string) string {
	return "   " + strings.ReplaceAll(strings.TrimRight(text, "\n"), "\n", "\n   ")
}
