package replicas

import (
	"fmt"
	"slices"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fleet"
)

const (
	siteLimit = 15 * time.Second // the shortest that a policy allows
	// promotionLimit is how soon writes must resume after the command, or after siteLimit.
	promotionLimit  = 5 * time.Second
	siteSwitchLimit = time.Second
)

func siteFailoverPolicy() []string { return []string{"--site-failover", siteLimit.String()} }

// siteRows returns moves between the sites, and the loss of one.
func siteRows() []row {
	automatic := siteFailoverPolicy()
	return []row{
		{name: "site-switch", text: "A planned switch to the other site and back, without a clone.", script: switchAndReturn},
		{
			name: "site-switch-paused", text: "The same for a paused pair, which stays paused.",
			script: func(r *run) {
				r.runCommand("pair", "pause", r.Pair.Name, "--reason", "maintenance")
				switchAndReturn(r)
				r.expect(r.getPair().GetPause() != nil, "the pair is no longer paused")
				r.runCommand("pair", "resume", r.Pair.Name)
			},
		},
		{
			name: "site-forced", text: "A site is cut off, then loses power. An operator promotes a replica.",
			script: func(r *run) { forceAfterLoss(r, r.north1) },
		},
		{
			name: "site-boots", text: "As site-forced, but the old site boots while still cut off. It stays closed.",
			clients: insideWriters, script: bootIsolatedSite,
		},
		{
			name: "site-diverged", text: "As site-forced, after a local failover that the other site has not received.",
			script: forceAfterUnseenFailover,
		},
		{
			name: "site-automatic", text: "With site failover, the primary's site loses power.", policy: automatic,
			script: func(r *run) { failSiteOver(r, r.north1, r.North.Kill) },
		},
		{
			name: "site-cut", text: "With site failover, the primary's site is cut off and keeps running.",
			policy: automatic, clients: insideWriters, script: isolateNorth,
		},
		{
			name: "site-cut-exposed", text: "As site-cut, but the primary runs without a mirror.",
			policy: automatic, clients: insideWriters,
			script: func(r *run) {
				r.north2.Kill()
				r.awaitCommit(r.north1, time.Now())
				isolateNorth(r)
			},
		},
		{
			name: "site-cut-frozen", text: "As site-cut, but the primary's agent freezes shortly before its lease ends.",
			policy: automatic, clients: insideWriters, script: freezeInIsolatedSite,
		},
		{
			name: "standby-site-lost", text: "With site failover, the other site is cut off. The primary keeps running.",
			policy: automatic,
			script: func(r *run) {
				began := time.Now()
				r.South.SetIsolated(true)
				r.sleep(siteLimit + time.Second)
				r.addDowntime("longest pause", began, unnoticed)
			},
		},
	}
}

// insideWriters returns programs on the primary's and the mirror's host, which a packet filter treats differently.
func insideWriters(r *run) []*fleet.Client {
	primary, mirror := r.Host(r.before.GetPrimary()), r.Host(r.before.GetMirror())
	return []*fleet.Client{newClient(primary, primary, fleet.Commits), newClient(mirror, primary, fleet.Commits)}
}

func switchAndReturn(r *run) {
	switchSite(r, r.south1, "downtime there")
	switchSite(r, r.north1, "downtime back")
	r.expectCloned(false, r.Pair.AllHosts()...)
}

func switchSite(r *run, to *fleet.Host, figure string) {
	began := time.Now()
	r.runCommand("pair", "switchover", r.Pair.Name, "--to", to.Name)
	p := r.awaitHealthy()
	site, _ := r.SitesOf(to)
	r.expect(p.GetPrimary() == to.Name && slices.Contains(site.Hosts, r.Host(p.GetMirror())),
		"after the switch to %s, the primary is %s and the mirror %s", to.Name, p.GetPrimary(), p.GetMirror())
	r.addDowntime(figure, began, siteSwitchLimit)
}

// forceAfterLoss has the primary acknowledge commits that never leave its site. None is in flight at the power cut,
// so that the clients know the loss exactly.
func forceAfterLoss(r *run, primary *fleet.Host) {
	site, other := r.SitesOf(primary)
	site.SetIsolated(true)
	r.awaitCommit(primary, time.Now().Add(time.Second))
	r.clients.Pause()
	r.await("no commit is in flight", func() bool { return r.clients.InFlight(primary) == 0 })
	site.Kill()
	r.clients.Resume()
	r.loss = lossRule{allowed: true, required: true, exact: true}
	forcePromotion(r, other.Hosts[0])
}

// forcePromotion acts as an operator who sees that no host can reach the primary or the mirror.
func forcePromotion(r *run, to *fleet.Host) {
	p := r.awaitPair("both hosts are shown as unreachable", func(p *witnessv1.Pair) bool {
		return !slices.ContainsFunc(p.GetHosts(), (*witnessv1.HostState).GetFresh) &&
			!slices.ContainsFunc(p.GetReplicas(), func(c *witnessv1.ReplicaState) bool {
				h, off := c.GetHost(), r.Host(c.GetReplica().GetMember().GetHost()).IsOff()
				return h.GetFresh() == off || !off && h.GetReport().GetHearsPartner()
			})
	})
	r.runCommand("pair", "failover", r.Pair.Name, "--to", to.Name, "--dry-run")
	began := time.Now()
	r.runCommand("pair", "failover", r.Pair.Name, "--to", to.Name, "--force", "--epoch", fmt.Sprint(p.GetEpoch()),
		"--accept-loss", "--host-off", p.GetPrimary(), "--host-off", p.GetMirror())
	r.addFigure("from the command until writes resume", r.awaitCommit(to, began).Sub(began), promotionLimit)
}

func bootIsolatedSite(r *run) {
	forceAfterLoss(r, r.north1)
	r.check(r.North.Start())
	for _, h := range r.North.Hosts {
		r.await("the agent of "+h.Name+" runs", func() bool { return h.Probe("/metrics") })
	}
	r.sleep(12 * time.Second) // four leases, in which a pair without replicas would open
}

// forceAfterUnseenFailover makes both sites promote a host from the same timeline.
func forceAfterUnseenFailover(r *run) {
	r.moveLeader(r.Third)
	r.awaitHealthy()
	r.check(r.North.Cut(r.South))
	r.awaitCommit(r.north1, time.Now().Add(time.Second))
	r.killPrimary(r.north1, r.north2)
	forceAfterLoss(r, r.north2)
	r.check(r.North.Start())
	r.check(r.North.Restore(r.South))
	r.loss.exact = false // commits were in flight when north1 lost power
}

// failSiteOver isolates the primary's site, injects a further fault and waits for the site standby to take over.
func failSiteOver(r *run, primary *fleet.Host, fault func()) {
	standby := r.Host(r.awaitPair("site failover is ready", (*witnessv1.Pair).GetSiteFailoverReady).GetSiteStandby())
	if standby == nil {
		return // the run has failed
	}
	r.loss.allowed, r.loss.limit = true, siteLimit
	site, _ := r.SitesOf(primary)
	began := time.Now()
	site.SetIsolated(true)
	fault()
	moved := r.awaitPair("a spare is promoted", func(p *witnessv1.Pair) bool { return p.GetPrimary() != primary.Name })
	if h := r.Host(moved.GetPrimary()); h != nil {
		standby = h // the other spare takes over if it has more
	}
	r.addFigure("until the other site accepts writes", r.awaitCommit(standby, began).Sub(began), siteLimit+promotionLimit)
	r.sleep(time.Second) // the old primary must stay closed without being told
}

func isolateNorth(r *run) {
	r.loss.required = true
	failSiteOver(r, r.north1, func() {})
}

func freezeInIsolatedSite(r *run) {
	r.loss.required = true
	failSiteOver(r, r.north1, func() {
		r.sleep(siteLimit - 6*time.Second)
		r.north1.KeepDown()
		r.north1.FreezeAgent()
		r.awaitCommit(r.north1, time.Now()) // it had not stopped by itself yet
	})
	_, hung := r.north1.Starts()
	r.expect(hung > 0, "the watchdog did not kill the agent")
	r.north1.LetStart()
}
