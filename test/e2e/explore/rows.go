package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/action"
	"github.com/witnessd/witnessd/test/lab"
)

// row is a fixed plan, and what the manual says about it.
type row struct {
	name, text, group string
	// The steps of setup come before the measurement, and those of after when the pair has settled.
	setup, plan, after string
	clients            func(*lab.Pair) []*lab.Client
	decision           decision
	loss               lossRule
	limits             map[string]timeLimit

	unfit   string // why it does not apply to the engine
	variant string // the options that its plan depends on
	drawn   bool
}

// timeLimit bounds a figure over all runs of a row; 0 is no bound.
type timeLimit struct{ Median, Longest time.Duration }

// The limits of the median write downtime.
const (
	crashLimit    = 500 * time.Millisecond
	hostLimit     = 3500 * time.Millisecond
	switchLimit   = 800 * time.Millisecond
	exposeLimit   = 2500 * time.Millisecond
	electionLimit = 2500 * time.Millisecond // a switchover, and the election of the leader that resumes it
	bothLimit     = 6 * time.Second         // a new leader waits for the whole lease that the old one may have granted
	unnoticed     = 200 * time.Millisecond
)

func newRow(name, text, plan string, limit time.Duration, d decision) row {
	return row{
		name: name, text: text, group: "pairs", setup: "answered", plan: plan, decision: d, clients: (*lab.Pair).Writers,
	}.withLimit(downtime, limit, 0)
}

func (w row) withLimit(figure string, median, longest time.Duration) row {
	limits := map[string]timeLimit{}
	maps.Copy(limits, w.limits)
	limits[figure], w.limits = timeLimit{Median: median, Longest: longest}, limits
	return w
}

func (w row) withSetup(steps string) row { w.setup = steps + " " + w.setup; return w }
func (w row) withAfter(steps string) row { w.after += " " + steps; return w }

// withAllPlaces adds writers and readers at every place from which an old primary could be reached.
func (w row) withAllPlaces(assertions string) row {
	w.clients = func(p *lab.Pair) []*lab.Client {
		return append(slices.DeleteFunc(p.Writers(), (*lab.Client).Direct), p.Direct()...)
	}
	return w.withAfter(assertions)
}

func takesOver(text string) decision  { return decision{text: text, moves: yes}.within(10) }
func staysArmed(text string) decision { return stays(text, no) }

func stays(text string, exposed expectation) decision {
	return decision{text: text, moves: no, isReinstated: no, becomesAlone: exposed}.within(10)
}

func (d decision) within(seconds int) decision {
	d.servesWithin = time.Duration(seconds) * time.Second
	return d
}

func (d decision) stopsAfter(delay time.Duration) decision {
	d.text, d.servesWithin, d.stopsWithin = d.text+" (downtime counts from the repair)", 0, delay
	return d
}

func findRow(list []row, name string) row {
	return list[slices.IndexFunc(list, func(w row) bool { return w.name == name })]
}

func allRows(o options) []row {
	list := slices.Concat(hostRows(), linkRows(), witnessRows(), procedureRows(), agentRows(), machineRows())
	list = slices.Concat(list, deriveRows(list), stateRows(), soakRows(o.soak), spareRows(), siteRows(), replicaRows())
	for i, w := range list {
		if o.config.Engine == mariadb && w.group != "sites" {
			list[i] = adaptToMariaDB(w)
		}
	}
	return append(list, measurementRows()...)
}

// shortRows must pass after every change: the costliest faults, those that need the kernel fence, which is the same for
// both engines, and the features that hide a failover from clients.
var shortRows = map[string]string{
	postgres: "crash host isolated agent-down switchover address-agent-down pgbouncer-switchover",
	mariadb:  "crash host switchover",
}

func selectRows(o options) (rows []row, err error) {
	if o.steps != "" {
		rows = []row{{name: "steps", plan: o.steps, variant: o.steps, drawn: true}}
	}
	for name := range strings.FieldsFuncSeq(o.rows, func(r rune) bool { return r == ',' }) {
		found := slices.DeleteFunc(allRows(o), func(w row) bool {
			isShort := name == "short" && slices.Contains(strings.Fields(shortRows[o.config.Engine]), w.name)
			return w.unfit != "" || name != w.name && name != w.group && name != "all" && !isShort
		})
		if len(found) == 0 && name != "states" {
			return nil, fmt.Errorf("%s has no row %q: %s", o.config.Engine, name, cmp.Or(notOnMariaDB[name], "see -list"))
		}
		rows = append(rows, slices.DeleteFunc(found, func(w row) bool {
			return slices.ContainsFunc(rows, func(other row) bool { return other.name == w.name })
		})...)
	}
	return rows, nil
}

var notOnMariaDB = map[string]string{
	"restore-elsewhere":    "the settings that block writes are in option files, which a backup does not include",
	"archive-whole":        "MariaDB has no WAL archive or timelines",
	"postmaster-stopped":   "sessions are threads of one process; see database-stopped",
	"pgbouncer-switchover": "PgBouncer speaks PostgreSQL's protocol only",
	"wal-full":             "the binlog is on the data disk; see disk-full",
	"soak-import":          "the import uses COPY",
}

func adaptToMariaDB(w row) row {
	if w.unfit = notOnMariaDB[w.name]; w.group == "states" {
		w.unfit = "these are PostgreSQL's settings"
	}
	w.text = strings.NewReplacer("postmaster", "server", "pg_ctl", "mariadb-admin").Replace(w.text)
	longer := map[time.Duration]time.Duration{
		crashLimit: time.Second, hostLimit: 4 * time.Second, switchLimit: time.Second,
	}
	if limit, ok := longer[w.limits[downtime].Median]; ok {
		w = w.withLimit(downtime, limit, w.limits[downtime].Longest)
	}
	if w.name == "disk-full" {
		w.text, w.plan = "primary's data and binlog disk full for 40 s", "+small-disks fill-disk@primary 40s"
		w.decision = takesOver("commits hang; failover after three leases").within(35)
	}
	return w
}

func hostRows() []row {
	afterLease := takesOver("failover after one lease")
	fenced, likeMirror := takesOver("the primary fences itself; failover after one lease"), "same as losing the mirror"
	return []row{
		newRow("crash", "kill -9 of the primary's postmaster", "crash@primary 1s", crashLimit,
			takesOver("the primary steps down; immediate failover")).withLimit(downtime, crashLimit, 3*time.Second),
		newRow("crash-mirror", "kill -9 of the mirror's postmaster", "crash@mirror 1s", exposeLimit,
			stays("no failover; exposed if the restart exceeds the mirror timeout", maybe)),
		newRow("host", "primary's host powered off for 12 s", "power-cut@primary 12s", hostLimit, afterLease).
			withLimit(action.Recovery, 5*time.Second, 0),
		newRow("mirror", "mirror's host powered off for 10 s", "power-cut@mirror 10s", exposeLimit,
			stays("commits wait for the mirror timeout, then exposed; no failover", yes)),
		newRow("unplugged", "primary's cable pulled for 60 s", "unplug@primary 60s", hostLimit, fenced).
			withAllPlaces("sessions-cut=inside"),
		newRow("isolated", "primary's host isolated for 12 s (packets silently dropped)", "isolate@primary 12s", hostLimit,
			fenced),
		newRow("stalled", "only replication stalls for 4 s, and clients cancel after 1 s",
			"+timeouts stall-replication@primary 4s", exposeLimit,
			stays("no canceled commit succeeds before the exposure", yes)),
		newRow("isolated-mirror", "mirror's host isolated for 10 s", "isolate@mirror 10s", exposeLimit,
			stays(likeMirror, yes)),
		newRow("fast", "profile fast: primary's host powered off for 10 s", "+profile=fast power-cut@primary 10s",
			1800*time.Millisecond, afterLease),
		newRow("postmaster-stopped", "primary's postmaster SIGSTOP for 30 s", "freeze-postmaster@primary 30s", 0,
			takesOver("open sessions continue; failover after three leases")),
		newRow("database-stopped", "every process of the primary's database SIGSTOP for 40 s", "freeze-database@primary 40s",
			15*time.Second, takesOver("failover after three leases without a response").within(20)),
		newRow("freeze", "every process of the primary's host SIGSTOP for 40 s", "freeze@primary 40s", hostLimit,
			takesOver("same as losing the host; it acknowledges nothing after SIGCONT")).withAllPlaces("late-answers"),
		newRow("freeze-mirror", "every process of the mirror's host SIGSTOP for 20 s", "freeze@mirror 20s", exposeLimit,
			stays(likeMirror, yes)),
	}
}

// linkRows cuts each of the three links, in both directions and in one, and degrades the primary's.
func linkRows() (list []row) {
	add := func(a, b string, limit time.Duration, d decision) {
		plan := func(verb, from, to string) string {
			return strings.ReplaceAll(verb+"="+to+"@"+from+" 10s", "witness", "nodes")
		}
		list = append(list, newRow("link-"+a[:1]+b[:1], "link "+a+"-"+b+" lost for 10 s", plan("cut", a, b), limit, d),
			newRow("link-"+a[:1]+"-"+b[:1], "only "+a+" to "+b+" lost for 10 s", plan("drop", a, b), limit, d),
			newRow("link-"+b[:1]+"-"+a[:1], "only "+b+" to "+a+" lost for 10 s", plan("drop", b, a), limit, d))
	}
	add("primary", "mirror", exposeLimit,
		stays("exposed after the mirror timeout; no failover, as both reach the witness", yes))
	add("primary", "witness", unnoticed, staysArmed("writes continue on the partner's lease; no failover"))
	add("mirror", "witness", unnoticed, staysArmed("no impact on clients; failover unavailable meanwhile"))
	line := func(name, text string) row {
		return newRow("line-"+name, text+" on the primary's link for 30 s", "+lines line="+name+"@primary 30s", 0,
			decision{text: "failover only if the lease expires; no split brain or data loss"})
	}
	return append(list, line("loss", "30 % packet loss"), line("delay", "200 ms delay each way"),
		line("both", "30 % loss and 200 ms delay each way"))
}

func witnessRows() []row {
	const text, plan = "all nodes killed, 5 s later the mirror's host; ", "power-cut@nodes 5s power-cut@mirror 12s "
	const stop = 5*time.Second + hostLimit
	return []row{
		newRow("leader", "leader node killed for 6 s", "power-cut@leader 6s", unnoticed, staysArmed("no impact")),
		newRow("leader-freeze", "leader node SIGSTOP for 10 s", "freeze@leader 10s", unnoticed, staysArmed("no impact")),
		newRow("witness", "all nodes killed for 20 s", "power-cut@nodes 20s", unnoticed,
			staysArmed("writes continue on the partner's lease")),
		newRow("leader-host", "leader node and primary's host killed together for 12 s", "power-cut@leader,primary 12s",
			bothLimit, takesOver("failover after the new leader has waited a full lease")),
		newRow("mirror-witness", "mirror's host powered off, 6 s later all nodes killed, for 12 s",
			"power-cut@mirror 6s power-cut@nodes 12s", exposeLimit,
			stays("writes continue: an exposed primary needs no lease", yes)),
		newRow("witness-mirror", text+"after 12 s the nodes come back", plan+"repair=power-cut@nodes resumes 12s",
			5*time.Second,
			stays("writes stop until the witness is back: the primary could be the isolated one", yes).stopsAfter(stop)),
		newRow("witness-mirror-back", text+"after 12 s the mirror comes back", plan+"repair=power-cut@mirror resumes 12s",
			10*time.Second,
			stays("writes stop until the mirror grants a lease; armed when the witness is back", maybe).stopsAfter(stop)),
		newRow("witness-primary", "all nodes and the primary's host killed; after 12 s the nodes come back",
			"power-cut@nodes power-cut@primary 12s repair=power-cut@nodes resumes 8s", 8*time.Second,
			takesOver("failover when the witness is back").stopsAfter(time.Second)),
	}
}

func procedureRows() []row {
	const early, late = "; leader killed while the primary hands over", "; leader killed while the mirror is promoted"
	const forced, force = "forced failover of a healthy pair", "force=host-off=db1@mirror"
	killLeader := func(name, text, plan string, limit time.Duration) row {
		return newRow(name, text, plan+"/20s power-cut@leader 10s", limit, takesOver("the new leader completes it"))
	}
	return []row{
		newRow("switchover", "switchover", "switchover done", switchLimit, takesOver("roles swap")),
		newRow("switchover-load", "switchover under pgbench load (8 sessions)", "switchover done", switchLimit,
			takesOver("roles swap")).withSetup("load 3s"),
		// A frozen target cannot confirm the primary's last commits, which holds the procedure in its first step.
		newRow("switchover-target", "switchover; target powered off before its promotion",
			"freeze@b switchover at=release/20s releasing power-cut@b 15s", 4*time.Second,
			decision{text: "aborted; the primary keeps its role, exposed", moves: no, becomesAlone: yes}.within(20)),
		newRow("switchover-target-late", "switchover; target powered off during its promotion",
			"switchover at=promote/20s power-cut@b 15s", 0,
			decision{text: "aborted, or failed back if the target was already promoted"}.within(20)),
		newRow("rolling", "rolling restart of all nodes, then both agents", "+mixed rolling-upgrade=3s wait", unnoticed,
			staysArmed("no impact")),
		killLeader("switchover-leader", "switchover"+early, "switchover at=release", electionLimit),
		killLeader("switchover-leader-late", "switchover"+late, "switchover at=promote", electionLimit),
		killLeader("failover-leader", "primary's host powered off"+late, "power-cut@primary at=promote", bothLimit),
		killLeader("forced-leader", forced+early, force+" at=release", electionLimit),
		killLeader("forced-leader-late", forced+late, force+" at=promote", electionLimit),
		killLeader("forced-host-leader", "primary's host powered off, forced failover; leader killed while the leases expire",
			"power-cut@primary force@mirror at=procedure", bothLimit),
		newRow("switchover-paused", "switchover of a paused pair", "pause done 4s switchover done 200ms paused", switchLimit,
			takesOver("roles swap; the pair stays paused")),
		newRow("maintenance", "pair paused, the primary's server stopped by pg_ctl for 15 s, then resumed",
			"pause done 4s stop-server@primary stays-stopped@last/15s", 0,
			decision{text: "the server stays down while paused; writes resume afterwards"}),
		newRow("restore-elsewhere", "base backup of the primary restored on another machine", "restore-elsewhere@primary", 0,
			staysArmed("no impact; the copy accepts writes or reports what blocks them")),
		newRow("archive-whole", "two switchovers under load; archiving takes 1 s per file",
			strings.Repeat(strings.Repeat("switch-wal@primary 100ms ", 5)+"switchover done healthy ", 2), 0,
			decision{text: "an earlier backup recovers every row from the archive"}).
			withSetup("+slow-archive recovers-from-archive@primary"),
	}
}

// agentRows returns outages of agents, in which the lease must either expire on its own or be unaffected.
func agentRows() []row {
	resumes := staysArmed("the new agent resumes; no failover")
	fenced := takesOver("the kernel fence blocks clients; failover after one lease")
	return []row{
		newRow("agent-kill", "kill -9 of the primary's agent, restarted within 100 ms", "kill-agent@primary 1s", unnoticed,
			resumes).withAllPlaces("sessions-kept"),
		newRow("agent-restart", "primary's agent stopped cleanly for 1 s", "stop-agent@primary 1s", unnoticed, resumes).
			withAllPlaces("sessions-kept"),
		newRow("agent-down", "kill -9 of the primary's agent, down for 15 s", "agent-down@primary 15s", hostLimit, fenced).
			withAllPlaces("sessions-cut"),
		newRow("agent-freeze", "primary's agent SIGSTOP for 40 s", "freeze-agent@primary 40s", hostLimit, fenced).
			withAllPlaces("sessions-cut"),
		newRow("agent-freeze-mirror", "mirror's agent SIGSTOP for 15 s", "freeze-agent@mirror 15s", unnoticed,
			stays("writes continue on the witness's lease; failover unavailable meanwhile", maybe)),
		newRow("agent-watchdog", "primary's agent SIGSTOP for 20 s, with systemd's watchdog at 2 s",
			"freeze-agent@primary 20s", 0, decision{text: "agent killed and restarted; failover if that is too late"}).
			withSetup("unit=watchdog@primary").withAllPlaces("late-answers watchdog-fired@last"),
		newRow("fence-refused", "primary's agent without CAP_NET_ADMIN, for 10 s", "10s", unnoticed,
			staysArmed("writes continue; the agent reports the weaker fence and its cause")).
			withSetup("unit=unprivileged@primary").withAllPlaces("sessions-kept weak-fence"),
		newRow("fence-at-end", "kill -9 of an agent without CAP_NET_ADMIN, then `fence at-end`", "agent-down@primary 15s",
			hostLimit, takesOver("the command stops the database; failover after one lease")).
			withSetup("unit=unprivileged,at-end@primary").withAllPlaces("sessions-cut"),
	}
}

func machineRows() (list []row) {
	for _, step := range [][2]string{{"forward", "1h"}, {"back", "-1h"}} {
		clock := func(role, machine string, limit time.Duration) row {
			return newRow("clock-"+role+"-"+step[0], "clock of the "+role+machine+" 1 h "+step[0]+" for 15 s",
				"+clocks step-clock="+step[1]+"@"+role+" 15s", limit, staysArmed("no failover: leases ignore the wall clock"))
		}
		// PostgreSQL's wal_sender_timeout makes the mirror reconnect.
		list = append(list, clock("primary", "'s host", time.Second), clock("mirror", "'s host", time.Second),
			clock("leader", " node", unnoticed))
	}
	exits := takesOver("the server exits; failover")
	return append(list,
		newRow("disk-full", "primary's data disk full for 15 s (WAL on another disk)", "+small-disks fill-disk@primary 15s",
			0, staysArmed("warning, no failover; statements that need space fail").within(0)),
		newRow("wal-full", "primary's WAL disk full for 40 s", "+small-disks fill-wal@primary 40s", 2*time.Second,
			exits.within(35)),
		newRow("disk-readonly", "primary's disk read-only for 20 s, then repaired", "+one-disk read-only-disk@primary 20s",
			2*time.Second, exits.within(15)),
		newRow("disk-full-mirror", "mirror's data disk full for 20 s", "+small-disks fill-disk@mirror 20s", exposeLimit,
			stays("no failover; exposed if the mirror stops acknowledging", maybe)))
}

// deriveRows repeats some rows with other clients, and with every CPU busy.
func deriveRows(base []row) (list []row) {
	derive := func(format, name, text, setup string) row {
		w := findRow(base, name).withSetup(setup)
		w.name, w.text, w.after = fmt.Sprintf(format, name), w.text+"; "+text, ""
		return w
	}
	for _, name := range []string{"agent-down", "agent-freeze", "host", "switchover"} {
		w := derive("gate-%s", name, "clients use the gates", "+gates")
		if w.clients, w.limits, w.after = (*lab.Pair).GateClients, nil, "late-answers gates-open@b"; name == "switchover" {
			w.after += ",a" // new connections wait at either gate
		}
		list = append(list, w)
	}
	for _, name := range []string{"isolated", "agent-down", "agent-freeze", "switchover"} {
		w := derive("address-%s", name, "clients use the VIP", "+vip one-owner 100ms").withAfter("late-answers")
		w.clients = (*lab.Pair).VIPClients
		list = append(list, w)
	}
	busy := func(name string, limit, longest time.Duration) row {
		return derive("%s-busy", name, "all CPUs busy", "always-busy").withLimit(downtime, limit, longest)
	}
	return append(list,
		derive("pgbouncer-%s", "switchover", "pgbench (8 sessions) behind PgBouncer", "+pgbouncer pooled 2s").
			withLimit(pooledWait, 0, time.Second),
		busy("crash", 1200*time.Millisecond, 3*time.Second),
		busy("host", 4*time.Second, 0).withLimit(action.Recovery, 10*time.Second, 0),
		busy("switchover", 1500*time.Millisecond, 0), busy("switchover-paused", 1500*time.Millisecond, 0))
}

// stateRows returns combinations that have caused incidents with other failover systems.
func stateRows() (list []row) {
	const reboot, switchover = " power-cut@mirror/1s 2s ready/40s", " switchover=accept-warnings wait"
	for _, w := range [][3]string{
		{"target-switchover", "switchover with a leftover recovery target", "target-time-promote@a" + switchover},
		{"target-reboot", "the mirror reboots with a leftover recovery target", "target-time-pause@b" + reboot},
		{"timeline", "the mirror reboots with a tried backup's timeline in the archive", "archive-foreign-timeline" + reboot},
		{"archive-hangs", "switchover while archiving hangs", "archive-hangs" + switchover},
		{"huge-pages", "the mirror is recloned from a primary that requires huge pages", "huge-pages@a ready wipe@mirror"},
		{"logins", "logins are hardened on both hosts, and the agents restarted", "login-hardened@a login-hardened@b"},
		{"limit", "switchover after a setting was raised on one host only", "max_connections=300@b" + reboot + switchover},
		{"remote-apply", "commits wait for replay, which stands still", "remote-apply@a replay-paused"},
		{"reader", "a report runs on the mirror, and its table is altered", "reader@mirror"},
		{"addresses", "the primary's name has a dead address, and the mirror reboots", "two-addresses" + reboot},
	} {
		list = append(list, row{
			name: "state-" + w[0], group: "states", plan: w[2] + " lose-if-ready",
			text: w[1] + "; then the pair fails over, unless it has said why it is not ready",
		})
	}
	return list
}

func soakRows(lasts time.Duration) []row {
	soak := func(name, text, plan string, d decision) row {
		w := newRow(name, fmt.Sprint(text, ", all CPUs busy, for ", lasts), plan+lasts.String(), 0, d.within(0))
		w.group, w.variant = "soaks", lasts.String()
		w.clients = func(p *lab.Pair) []*lab.Client {
			list := p.Writers()
			for _, c := range list {
				c.Interval = 50 * time.Millisecond // keeps the history small enough to judge
			}
			return list
		}
		return w
	}
	return []row{
		soak("soak", "jitter and slight packet loss on all links", "+lines line=jitter@all busy ",
			staysArmed("no failover; stays armed")),
		soak("soak-import", "full-speed import and rolling node restarts", "busy import@primary/",
			stays("no failover; the primary keeps running", maybe)),
	}
}
