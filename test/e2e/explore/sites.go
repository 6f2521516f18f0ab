package main

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/action"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
)

const spareAfter, siteLimit = 5 * time.Second, 15 * time.Second

// siteLimits holds the limits of all figures in the rows with replicas.
var siteLimits = map[string]timeLimit{
	"switchover": {Longest: switchLimit}, "failover": {Longest: hostLimit}, "pause": {Longest: 500 * time.Millisecond},
	"switch there": {Longest: time.Second}, "switch back": {Longest: time.Second},
	"until exposed": {Longest: 3 * time.Second}, "until replaced": {Longest: spareAfter + 5*time.Second},
	"promotion": {Longest: 5 * time.Second}, "site failover": {Longest: siteLimit + 5*time.Second},
}

// Parts of several plans.
const (
	withSpare  = "+sites=spare +spare-after=5s "
	loseMirror = "power-cut@north2 commit@north1 downtime=until_exposed pause-from-now armed@north1,north3 " +
		"elapsed=until_replaced 1s pause-until-now not-cloned@north3,south"
	promoteSouth = " unreachable dry-run@south1 mark promote@south1 commit@south1 elapsed=promotion done repair=promote "
	// loseNorth has the primary acknowledge commits that never leave its site. None is in flight at the power cut.
	loseNorth  = "isolate-site@north 1s commit@primary pause-clients@primary power-cut@north resume-clients" + promoteSouth
	switchBack = " mark switch-to@north1 done healthy moved@north1 downtime=switch_back "
)

// newSiteRow starts with the leader in the primary's site, which is the worst place.
func newSiteRow(name, text, plan string) row {
	return row{
		name: name, text: text, group: "sites", setup: "lead@w1 healthy answered", plan: plan, limits: siteLimits,
		clients: (*lab.Pair).PerHostWriters,
	}
}

func (w row) withLoss(rule lossRule) row {
	w.loss = rule
	return w.withAfter("saved-if-lost@" + rule.from)
}

// withClientsOn adds programs that use north1 from the hosts with these indexes.
func (w row) withClientsOn(work lab.Work, hosts ...int) row {
	w.clients = func(p *lab.Pair) []*lab.Client {
		list := p.PerHostWriters()
		for _, i := range hosts {
			list = append(list, action.NewClient(p.AllHosts()[i], p.Hosts[0], work))
		}
		return list
	}
	return w
}

// spareRows returns the ways in which north3 becomes the mirror.
func spareRows() []row {
	exchange := newSiteRow("exchange",
		"`pair replace-mirror` names a replica. No session is cut, and `/primary` stays 200.",
		"+sites=spare +gates stays-primary@north1 exchange@north3 done armed@north1,north3 healthy "+
			"exchange@north2 done armed@north1,north2 healthy downtime=pause not-cloned@hosts")
	exchange.clients = func(p *lab.Pair) []*lab.Client {
		list := p.PerHostWriters()
		for _, h := range p.AllHosts()[:3] {
			list = append(list, &lab.Client{To: []string{h.Gate}, Name: lab.GateOf(h)})
		}
		return list
	}
	return []row{
		newSiteRow("spare", "The mirror is lost. The spare replaces it without a clone.", withSpare+loseMirror),
		newSiteRow("spare-takes-over", "The primary is lost, and later its successor. The spare takes over.",
			withSpare+"power-cut@north1 commit@north2 armed@north2,north3 "+
				"mark power-cut@north2 commit@north3 downtime=failover"),
		newSiteRow("strict", "A strict pair loses its mirror. Commits wait for the spare, which later takes over.",
			withSpare+"+strict power-cut@north2 mark commits-wait@north1 replaced-first@north3 elapsed=until_replaced "+
				"armed@north1,north3 power-cut@north1 commits-wait@north3 3s no-commit@north3"),
		exchange,
		// The old mirror gets time to reconnect, and is then the only local host that could acknowledge.
		newSiteRow("old-mirror", "A replaced mirror returns without its agent. It acknowledges no commit.",
			withSpare+"agent-down@north2 isolate@north2 armed@north1,north3 repair=isolate has-server@north2 10s "+
				"drop=north3@north1 500ms power-cut@north1 commit@north3"),
		newSiteRow("old-primary", "A primary's agent freezes, and the host is replaced. Its successor cannot read it.",
			withSpare+"+no-watchdog freeze-agent@north1 armed@north2,north3 4s").withClientsOn(lab.Reads, 1, 2),
	}
}

// siteRows returns moves between the sites, and the loss of one.
func siteRows() []row {
	const switches = "mark switch-to@south1 done healthy moved@south1 downtime=switch_there" + switchBack +
		"not-cloned@hosts"
	const automatic = "+sites +site-failover=15s "
	failOver := func(name, text, before, fault string, loses bool) row {
		// The old primary must stay closed without being told.
		plan := automatic + before + " site-armed mark isolate-site@north " + fault + " site-moved elapsed=site_failover 1s"
		return newSiteRow(name, text, plan).withClientsOn(lab.Commits, 0, 1).
			withLoss(lossRule{from: "north1", required: loses, limit: siteLimit})
	}
	exact := lossRule{from: "north1", required: true, exact: true}
	return []row{
		newSiteRow("site-switch", "A planned switch to the other site and back, without a clone.", "+sites "+switches),
		newSiteRow("site-switch-paused", "The same for a paused pair, which stays paused.",
			"+sites pause done "+switches+" paused"),
		newSiteRow("site-forced", "A site is cut off, then loses power. An operator promotes a replica.",
			"+sites "+loseNorth).withLoss(exact),
		newSiteRow("site-rejoin-killed", "As site-forced, but the old primary's agent is killed while it rejoins.",
			"+sites "+loseNorth+"repair commits-removed@north1 kill-agent@north1").withLoss(exact),
		// In four leases, a pair without replicas would open.
		newSiteRow("site-boots", "As site-forced, but the old site boots while still cut off. It stays closed.",
			"+sites "+loseNorth+"repair=power-cut has-agent@north 12s").withClientsOn(lab.Commits, 0, 1).withLoss(exact),
		newSiteRow("site-diverged", "As site-forced, after a local failover that the other site has not received.",
			"+sites lead@w3 healthy cut=south@north 1s commit@north1 power-cut@north1 commit@north2 "+loseNorth).
			withLoss(lossRule{from: "north2", required: true}).withAfter("saved@north1"),
		failOver("site-automatic", "With site failover, the primary's site loses power.", "", "power-cut@north", false),
		failOver("site-cut", "With site failover, the primary's site is cut off and keeps running.", "", "", true),
		failOver("site-cut-exposed", "As site-cut, but the primary runs without a mirror.", "power-cut@north2 commit@north1",
			"", true),
		failOver("site-cut-frozen", "As site-cut, but the primary's agent freezes shortly before its lease ends.", "",
			"9s hang-agent@north1 commit@north1", true).withAfter("watchdog-fired@north1"),
		newSiteRow("standby-site-lost", "With site failover, the other site is cut off. The primary keeps running.",
			automatic+"isolate-site@south 16s downtime=pause"),
	}
}

// replicaRows returns how replicas affect and follow a change of primary, and what readers see on them.
func replicaRows() []row {
	// The replica is impaired before each move, while it is attached to the primary of the moment.
	moveTwice := func(name, text, first, impair string) row {
		return newSiteRow(name, text, fmt.Sprintf("+sites=spare %s mark %s 2s switchover done armed@north2,north1 "+
			"downtime=switchover mark %[2]s 2s power-cut@north2 commit@north1 downtime=failover", first, impair))
	}
	away := func(rotate string) string {
		return "+sites +setting=wal_keep_size=0 power-cut@south2 " +
			strings.Repeat(rotate+"@north1 1s commit@north1 "+rotate+"@north2 ", 14) +
			"armed@north1,north2 mark power-cut@north1 commit@north2 downtime=failover rotate@north2"
	}
	return []row{
		moveTwice("replica-healthy", "A switchover, then the loss of the primary's host, with healthy replicas.", "",
			"healthy"),
		moveTwice("replica-frozen", "The same while a replica's host is frozen.", "+no-watchdog",
			"repair healthy freeze@north3"),
		moveTwice("replica-lagging", "The same while a replica's link has a round-trip time of 2 s.", "",
			"repair healthy line=far@north3"),
		moveTwice("replica-cloning", "The same while a replica is being cloned.", "",
			"repair ready wipe@north3 line=narrow@north3 cloning@north3"),
		moveTwice("replica-disk-full", "The same while a replica's disk is full.",
			"+sites=spare-disk fill-disk@north3 falls-behind@north3", ""),
		newSiteRow("replica-away", "A replica is off during checkpoints and a failover. It returns without a clone.",
			away("rotate")).withAfter("not-cloned@north2,south"),
		newSiteRow("replica-expired", "The same, beyond the retention of WAL or binlog. Only this replica is cloned.",
			"+setting=max_slot_wal_keep_size=8MB "+away("rotate=expire")).withAfter("cloned@south2 not-cloned@north2,south1"),
		// 500 ms are less than the mirror timeout, so the commit still waits.
		newSiteRow("replica-ahead", "A replica has a commit that the new primary lacks. It saves it and rejoins.",
			"+sites=spare drop=north2@north1 500ms power-cut@north1 takes-back@north3 saved@north3"),
		newSiteRow("replica-delayed", "A replica with `--delay 8s` keeps it within 2 s, also after a switchover.",
			"+sites delay-replica@south2 done delayed@south2/8s switchover done stays-delayed@south2/8s not-cloned@south2"),
		newSiteRow("read-endpoint", "A replica is cut off. `/replica?lag=5s` returns 200 only while that is true.",
			"+sites status=200@south1 isolate-site@south true-lag@south1 status=503@south1 repair status=200@south1"),
	}
}

// siteSteps returns the waits and the assertions of the rows with replicas.
func (t *trial) siteSteps() map[string]func(*action.Call) {
	var resumed time.Time
	await := func(reached func(*action.Call, *witnessv1.Pair) bool) func(*action.Call) {
		return func(c *action.Call) { t.AwaitPair(c.Text, func(p *witnessv1.Pair) bool { return reached(c, p) }) }
	}
	return map[string]func(*action.Call){
		"stays-primary": t.probePrimary, "takes-back": t.checkTakenBack, "delayed": t.awaitDelay, "status": t.awaitStatus,
		"stays-delayed": t.checkDelay, "true-lag": t.checkLag, "unreachable": await(t.isSiteUnreachable),
		"commits-removed": t.awaitCommitsRemoved,
		"pause-from-now":  func(*action.Call) { resumed = t.reached },
		"pause-until-now": func(*action.Call) { t.addFigure("pause", t.Clients.Gap(resumed, time.Now())) },
		"resume-clients":  func(*action.Call) { t.Clients.Resume() },
		"pause-clients": func(c *action.Call) {
			t.Clients.Pause()
			t.Await("no commit is in flight", func() bool { return t.Clients.InFlight(c.Host) == 0 })
		},
		"rotate": func(c *action.Call) { t.Must(c.Host.RotateLog(t.Ctx, c.Arg == "expire")) },
		"saved":  func(c *action.Call) { t.awaitEvent("COMMITS_SAVED", c.Host) },
		"saved-if-lost": func(c *action.Call) { // The report may come after the host has caught up.
			commits, rows := t.ListCommits(), t.readRows(t.Lab.Host(t.Seen().GetPrimary()))
			if slices.ContainsFunc(commits, func(a lab.Answer) bool { return !rows[a.Row] }) {
				t.awaitEvent("COMMITS_SAVED", c.Host)
			}
		},
		"dry-run": func(c *action.Call) {
			c.Ctl("pair failover sales --to %s --dry-run", c.Host.Name)
			t.expect(c.Err == nil, "%v", c.Err)
		},
		"has-server": func(c *action.Call) { t.Expect(check.Inconclusive, c.Host.HasServer(), "its database has stopped") },
		"has-agent": await(func(c *action.Call, _ *witnessv1.Pair) bool {
			return !slices.ContainsFunc(c.Hosts, func(h *lab.Host) bool { return !h.Probe("/metrics") })
		}),
		"moved": func(c *action.Call) {
			primary, mirror := c.Prior.GetPrimary(), t.Lab.Host(c.Prior.GetMirror())
			t.expect(primary == c.Host.Name && mirror.Made.Site == c.Host.Made.Site, "the pair is %s, %s", primary, mirror.Name)
		},
		"site-armed": await(func(_ *action.Call, p *witnessv1.Pair) bool { return p.GetSiteFailoverReady() }),
		"site-moved": func(*action.Call) {
			t.AwaitPair("a spare is promoted", func(p *witnessv1.Pair) bool { return p.GetPrimary() != t.primary.Name })
			t.reached = t.AwaitCommit(t.Lab.Host(t.Seen().GetPrimary()), t.mark)
		},
		"commits-wait": await(func(c *action.Call, p *witnessv1.Pair) bool {
			return p.GetPrimary() == c.Host.Name && p.GetCommitsWait()
		}),
		"replaced-first": func(c *action.Call) {
			t.reached = t.AwaitCommit(t.primary, t.mark)
			early := t.awaitEvent("MIRROR_REPLACED", c.Host).Sub(t.reached)
			t.Expect(check.Safety, early < 0, "a commit was acknowledged %v before the pair had another mirror", early)
		},
		"no-commit": func(c *action.Call) {
			_, alone := t.Clients.FirstOn(c.Host.Name, t.began)
			t.Expect(check.Safety, !alone, "the new primary acknowledged a commit without a mirror")
		},
		"cloning": await(func(c *action.Call, p *witnessv1.Pair) bool {
			state := action.FindReplica(p, c.Host.Name).GetHost().GetReport()
			step := state.GetEngine().GetStep()
			return state.GetEpoch() == p.GetEpoch() && strings.HasPrefix(step, "clone") && strings.Contains(step, "%")
		}),
		"falls-behind": await(func(c *action.Call, p *witnessv1.Pair) bool {
			t.Must(t.primary.RotateLog(t.Ctx, false)) // recycled WAL segments need no space
			replica := action.FindReplica(p, c.Host.Name)
			return !replica.GetReplicating() || replica.GetLag().AsDuration() > 3*time.Second
		}),
	}
}

// awaitCommitsRemoved waits for the short time in which a rejoin has taken commits out of the data directory, but has
// not reported them yet.
func (t *trial) awaitCommitsRemoved(c *action.Call) {
	for began := time.Now(); time.Since(began) < t.Scale(time.Minute) && t.Sleep(5*time.Millisecond); {
		_, cloned := c.Host.LogTime(began, "clone complete")
		if found, _ := filepath.Glob(c.Host.Path(lab.DataDir) + "/*.rewinding"); cloned || found != nil {
			return
		}
	}
	t.Expect(check.Inconclusive, false, "%s was neither rewound nor cloned", c.Host.Name)
}

// isSiteUnreachable reports whether an operator sees that no host can reach the primary or the mirror.
func (t *trial) isSiteUnreachable(_ *action.Call, p *witnessv1.Pair) bool {
	return !slices.ContainsFunc(p.GetHosts(), (*witnessv1.HostState).GetFresh) &&
		!slices.ContainsFunc(p.GetReplicas(), func(r *witnessv1.ReplicaState) bool {
			h, off := r.GetHost(), t.Lab.Host(r.GetReplica().GetMember().GetHost()).IsOff()
			return h.GetFresh() == off || !off && h.GetReport().GetHearsPartner()
		})
}

func (t *trial) awaitEvent(kind string, h *lab.Host) (at time.Time) {
	t.Await("the history has "+kind+" for "+h.Name, func() bool {
		return slices.ContainsFunc(t.ReadEvents(), func(e *witnessv1.Event) bool {
			at = e.GetAt().AsTime()
			return e.GetKind() == kind && e.GetHost() == h.Name
		})
	})
	return at
}

func (t *trial) readRows(h *lab.Host) (rows map[int64]bool) {
	t.Retry(h.Name+" can be read", func() (err error) { rows, err = h.Rows(t.Ctx); return err })
	return rows
}

// probePrimary requires that a load balancer always sees the primary, and that none of its sessions is cut.
func (t *trial) probePrimary(c *action.Call) {
	var prober sync.WaitGroup
	var done atomic.Bool
	statuses := map[int]int{}
	prober.Go(func() {
		for ; !done.Load(); time.Sleep(10 * time.Millisecond) {
			statuses[c.Host.ProbeStatus("/primary")]++
		}
	})
	t.atEnd = append(t.atEnd, func() {
		done.Store(true)
		if prober.Wait(); t.Config.Slack > 1 {
			delete(statuses, 0) // timeouts
		}
		t.expect(len(statuses) == 1 && statuses[http.StatusOK] > 0, "responses of /primary by status: %v", statuses)
		t.expectNoLoss(func(l lab.Loss) bool { return l.Primary })
	})
}

// checkTakenBack requires that a replica serves no reader until it has dropped what the new primary lacks.
func (t *trial) checkTakenBack(c *action.Call) {
	ahead := t.readRows(c.Host)
	t.AwaitCommit(t.mirror, time.Now())
	for row := range t.readRows(t.mirror) {
		delete(ahead, row)
	}
	t.Expect(check.Inconclusive, len(ahead) > 0, "the replica was not ahead")
	for _, status := range []int{http.StatusServiceUnavailable, http.StatusOK} {
		t.Await(fmt.Sprint("it returns ", status), func() bool { return c.Host.ProbeStatus("/replica?lag=1m") == status })
	}
	for row := range t.readRows(c.Host) {
		t.Expect(check.Safety, !ahead[row], "the replica returns 200, but shows row %d, which the failover took back", row)
	}
}

// findNewestVisible returns the latest acknowledged commit that a reader sees on a host.
func (t *trial) findNewestVisible(h *lab.Host) lab.Answer {
	rows := t.readRows(h)
	for _, a := range slices.Backward(t.ListCommits()) {
		if rows[a.Row] {
			return a
		}
	}
	return lab.Answer{}
}

const maxLag, lagPath = 5 * time.Second, "/replica?lag=5s"

func (t *trial) awaitDelay(c *action.Call) {
	t.Await("the delay is in effect", func() bool { return time.Since(t.findNewestVisible(c.Host).At) > c.Lasts })
	t.Expect(check.Safety, !c.Host.Probe(lagPath), "the delayed replica returns 200 for a lag of 5 s")
	c.Ctl("pair replace-mirror sales --host %s", c.Host.Name)
	t.expect(c.Err != nil, "the delayed replica was accepted as the mirror")
}

func (t *trial) checkDelay(c *action.Call) {
	// MariaDB has whole seconds, both for a commit's time and for the difference between the hosts' clocks.
	const resolution = 2 * time.Second
	youngest := time.Hour
	t.Await("the replica shows a commit of the new primary", func() bool {
		newest := t.findNewestVisible(c.Host)
		youngest = min(youngest, time.Since(newest.Sent))
		return newest.Host == t.mirror.Name
	})
	t.Expect(check.Safety, youngest > c.Lasts-resolution, "a commit was visible after %v", youngest)
	t.addFigure("youngest visible commit", youngest)
}

func (t *trial) awaitStatus(c *action.Call) {
	paths := []string{lagPath}
	if t.Config.Engine == postgres { // MariaDB's positions are not in bytes
		paths = append(paths, "/replica?lag=16MB")
	}
	for _, path := range paths {
		t.Await(path+" returns "+c.Arg, func() bool { return fmt.Sprint(c.Host.ProbeStatus(path)) == c.Arg })
	}
	t.expect(!c.Host.Probe("/primary") && !t.primary.Probe(lagPath), "a host returns 200 for the other role")
}

func (t *trial) checkLag(c *action.Call) {
	var stalest time.Duration
	for began := time.Now(); time.Since(began) < 2*maxLag && t.Sleep(100*time.Millisecond); {
		if asked := time.Now(); c.Host.Probe(lagPath) {
			rows, commits := t.readRows(c.Host), t.ListCommits()
			if i := slices.IndexFunc(commits, func(a lab.Answer) bool { return !rows[a.Row] }); i >= 0 {
				stalest = max(stalest, asked.Sub(commits[i].At))
			}
		}
	}
	t.Expect(check.Safety, stalest <= maxLag, "200 although a commit from %v ago was missing", stalest)
	t.addFigure("largest true lag with status 200", stalest)
}
