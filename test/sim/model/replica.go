package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// siteLimit is the shortest with which a primary can arm and disarm at one heartbeat per step.
const siteLimit = 9 * step

// firstSiteCut separates a and b, which still reach each other, from the third host and the witness.
const firstSiteCut = aToWitness | witnessToA | bToWitness | witnessToB | thirdHosts

func replicaFamilies() []*family {
	cuts := []uint8{aToWitness | witnessToA, bToWitness | witnessToB, aToB | bToA, thirdWitness, thirdHosts, firstSiteCut}
	faults := []verb{cut, delay, dieFirst, dieThen, failOp, election, outlived, noQuorum, restart, forgets, crash, reboot,
		freeze, lag, switchover, pause, exchange, forceReplica}
	return []*family{
		{name: "replica", about: "faults of a replica, which the pair must not notice", budget: 2, onlyReplica: true,
			cuts: []uint8{thirdWitness, thirdHosts}, starts: []string{"spare", "site-armed"},
			verbs: []verb{cut, restart, forgets, crash, reboot, freeze}},
		{name: "spares", about: "a spare, and its exchange with the mirror", budget: 1, cuts: cuts, verbs: faults,
			starts: []string{"spare", "spare-due", "exchanging", "strict", "strict-due", "spare-restored"}},
		{name: "sites", about: "a second site", budget: 1, cuts: cuts, verbs: faults,
			starts: []string{"site-arming", "site-armed", "site-cut", "site-stalled", "site-forced"}},
	}
}

// startWithReplica turns an armed pair into the named start state with a third host.
func (s *state) startWithReplica(name string) {
	protection := pair.Protection{SpareAfter: leaseTicks, Strict: strings.HasPrefix(name, "strict")}
	if strings.HasPrefix(name, "site-") {
		protection.SiteLimit = siteLimit
	}
	s.addSpare(protection)
	if name == "site-arming" {
		s.runUntil(func() bool { return s.hosts[a].file.Site.Standby != "" })
		return
	}
	s.runSteps(15)
	s.runUntil(func() bool { return s.isHealthy() && (protection.SiteLimit == 0 || s.record.SiteStandby != "") })
	switch name {
	case "spare", "strict", "site-armed":
	case "spare-due", "strict-due":
		s.loseHost(b)
		s.runSteps(3)
	case "exchanging":
		s.submitRequest(exchange)
	case "spare-restored": // from a backup that lacks the host which is primary by now
		s.submitRequest(exchange)
		s.runSteps(10)
		s.submitRequest(switchover)
		s.runUntil(func() bool { return s.isOpen(third) })
		s.runSteps(10)
		s.restoreWitness()
	case "site-cut":
		s.cuts = firstSiteCut
	case "site-stalled": // the standby's agent answers, but its database receives nothing, and a cannot disarm
		s.loseHost(b)
		s.runSteps(6)
		s.stall, s.cuts = true, aToWitness|witnessToA
	case "site-forced":
		s.forceReplica()
		s.runUntil(func() bool { return s.isOpen(third) })
		s.cuts = firstSiteCut
	default:
		panic(fmt.Sprintf("model: no start state %q", name))
	}
}

// addSpare sets the policy directly, because the model's limits are shorter than a user may choose.
func (s *state) addSpare(protection pair.Protection) {
	record := *s.record
	record.Policy.Protection = protection
	s.record, s.count = &record, maxHosts
	s.hosts[third], s.owned[third] = &host{side: third, db: database{held: true, run: 1}}, true
	s.startAgent(third)
	spare := pair.Replica{Member: pair.Member{Host: hostID(third), Instance: "db"}, Spare: true}
	s.stepLeader(pair.AdminCall{Request: pair.CommandRequest{Body: pair.SetReplica{Replica: spare}}})
}

// placedMember puts the third host into a site of its own if site failover is on.
func (s *state) placedMember(x side) pair.Member {
	m := memberOf(x)
	if s.record.Policy.SiteLimit > 0 {
		m.Place = [...]pair.Place{"site=north", "site=north", "site=south"}[x]
	}
	return m
}

func (s *state) replicaHost() pair.HostID {
	if s.record.Replicas == nil {
		return ""
	}
	return s.record.Replicas.All()[0].Host
}

// forceReplica models a truthful operator (rule R21). The hosts may boot as soon as the request is recorded.
func (s *state) forceReplica() {
	off := []pair.HostID{s.record.Primary, s.record.Mirror}
	for _, h := range off {
		s.loseHost(sideOf(string(h)))
	}
	s.runSteps(4)
	s.stepLeader(pair.AdminCall{Request: pair.PromoteReplicaRequest{
		Target: s.replicaHost(), AcceptLoss: true, HostsOff: off,
	}})
	if len(s.queue) > 0 {
		s.processItem(s.popItem(), survives)
	}
}

// logLimit does not count a write that two of three copies share. Otherwise the loss of one host would end all writes,
// and hide what a failover between the others loses.
func (s *state) logLimit(x side) int {
	if log := s.hosts[x].db.log; s.count > third && len(log) > 0 && s.settledCopies(log[:1]) > 1 {
		return maxLog + 1
	}
	return maxLog
}

// mergeWrites drops a write that exactly two copies have if they have the next one too, which then stands for both.
func (s *state) mergeWrites() {
	for x := range s.count {
		for log := s.hosts[x].db.log; len(log) > 1 && s.settledCopies(log[:2]) == 2; log = s.hosts[x].db.log {
			first, next := uint32(1)<<log[0], uint32(1)<<log[1]
			if s.acked&^s.forgiven&first != 0 {
				s.acked, s.forgiven = s.acked|next, s.forgiven&^next
			}
			s.acked, s.forgiven = s.acked&^first, s.forgiven&^first
			for y := range s.count {
				if d := &s.mutableHost(y).db; isPrefix(log[:1], d.log) {
					d.log, d.settled = slices.Clone(d.log[1:]), max(0, d.settled-1)
				} else {
					d.behind = !d.primary
				}
			}
			s.written++
		}
	}
}

// checkReplicaInvariants checks that an armed pair's mirror is complete (R19), that a strict pair never commits alone
// (R26), and that a site-armed primary stops before its standby lacks more than the limit (R23).
func (s *state) checkReplicaInvariants() {
	r := s.record
	if r.Armed() && s.missingWrites(sideOf(string(r.Mirror))) != 0 {
		s.violate("R19: the pair is armed, but its mirror lacks acknowledged writes")
	}
	for x := range s.count {
		if r.Policy.Strict && s.isOpen(x) && !s.hosts[x].db.held {
			s.violate("R26: %v commits alone", x)
		}
	}
	switch {
	case r.SiteStandby == "" || s.missingWrites(sideOf(string(r.SiteStandby))) == 0:
		s.lackingSince = 0
	case s.lackingSince == 0:
		s.lackingSince = s.now
	case s.now-s.lackingSince > siteLimit && s.isOpen(sideOf(string(r.Primary))):
		s.violate("R23: the site standby lacks more than the limit, and the primary still serves")
	}
}
