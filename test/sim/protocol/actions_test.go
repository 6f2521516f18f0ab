package protocol

import (
	"cmp"
	"math/rand/v2"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// action is something that can happen in a schedule. It does nothing if its precondition does not hold. An action that
// also exists for real servers has the same name as in test/action.
type action struct {
	name   string
	kind   actionKind
	needs  feature
	weight int
	run    func(s *schedule, r *rand.Rand)
}

type actionKind int

const (
	fault     actionKind = iota
	repair               // ends faults; no subset leaves it out
	command              // an operator's request that takes effect at once
	operation            // one that has steps, at which faults are aimed
)

// The actions that drawPlan puts around operations.
var (
	repairAction = action{"repair", repair, replicas, 12, repairAll}
	outageAction = action{"outage", fault, replicas, 2, loseMemberForLong}
)

func allActions() []action {
	return []action{
		{"cut", fault, basic, 8, cutLink},
		{"heal", repair, basic, 8, healLink},
		{"packet-loss", fault, basic, 4, burstOnLink},
		{"isolate", fault, basic, 2, isolateAnyHost},
		{"isolate-for-a-lease", fault, basic, 5, isolatePrimary},
		{"power-cut", fault, basic, 3, func(s *schedule, r *rand.Rand) { s.anyAgent(r).powerOff() }},
		{"revive", repair, basic, 8, func(s *schedule, r *rand.Rand) { s.revive(s.anyAgent(r)) }},
		{"kill-agent", fault, basic, 3, withKernelFence((*agent).killAgent)},
		{"freeze-agent", fault, basic, 4, withKernelFence((*agent).freeze)},
		{"restart-agent", fault, basic, 7, func(s *schedule, r *rand.Rand) { s.anyAgent(r).restart() }},
		{"freeze", fault, basic, 2, suspendHost},
		{"reset", fault, basic, 2, resetHost},
		{"shut-down", fault, basic, 3, rebootHost},
		{"crash", fault, basic, 3, func(s *schedule, r *rand.Rand) { s.anyPart(r).crash() }},
		{"restart-database", fault, basic, 2, restartDatabase},
		{"clone-host", fault, basic, 4, cloneHost},
		{"lose-witness", fault, basic, 2, func(s *schedule, _ *rand.Rand) { s.loseWitness() }},
		{"kill-leader", fault, basic, 4, electAnother},
		{"elect", repair, basic, 2, electAnother},
		{"freeze-leader", fault, basic, 5, freezeLeader},
		{"switchover", operation, basic, 3, askSwitchover},
		{"pause", command, basic, 4, askMode},
		{"force", operation, basic, 3, askForced},

		{"freeze-database", fault, engines, 4, hangDatabase},
		{"slow-disk", fault, engines, 3, sickenDisk(hosthealth.DiskSlow)},
		{"hang-disk", fault, engines, 3, sickenDisk(hosthealth.DiskHung)},
		{"repair-database", repair, engines, 10, repairDatabase},
		{"stall-replication", fault, engines, 4, stallStandby(5000)},
		{"fail-operation", fault, engines, 8, failOperation},
		{"hang-operation", fault, engines, 4, hangOperation},
		{"slow-operations", fault, engines, 4, slowOperations},
		{"wipe", fault, engines, 4, wipeStandby},

		{"lose-epoch-file", fault, changes, 6, loseEpochFiles},
		{"lose-run-directory", fault, changes, 3, loseMarks},
		{"profile", command, changes, 9, changeProfile},
		{"replace-mirror", command, changes, 9, replaceMirror},
		{"force-off", operation, changes, 5, forceOff},
		{"force-fenced", operation, changes, 5, forceFenced},

		{"backup", command, restores, 16, func(s *schedule, _ *rand.Rand) { s.backUp() }},
		{"restore", fault, restores, 10, restoreWitness},
		{"revert", fault, reverts, 8, revertHost},
		{"break-glass", command, overrides, 4, breakGlass},
		{"lower-durability", fault, earlyAck, 5, lowerDurability},
		{"cancel-waits", fault, earlyAck, 5, cancelWaits},
		{"subscribe", fault, earlyAck, 3, subscribe},

		repairAction, outageAction,
		{"isolate-members", fault, replicas, 8, isolateMembers},
		{"cut-sites", fault, replicas, 4, func(s *schedule, _ *rand.Rand) { s.cutBetween(north, south...) }},
		{"lose-site", fault, replicas, 4, loseSite},
		{"lose-member", fault, replicas, 5, func(s *schedule, r *rand.Rand) { s.anyMember(r).powerOff() }},
		{"stall-replica", fault, replicas, 6, stallStandby(25_000)},
		{"exchange", operation, replicas, 8, askExchange},
		{"promote", operation, replicas, 5, forceReplica},
		{"set", command, replicas, 4, changeProtection},
		{"set-replica", command, replicas, 6, changeReplica},

		{"drain", operation, campaigns, 6, askCampaign(campaign.Drain)},
		{"undrain", operation, campaigns, 5, askCampaign(campaign.Undrain)},
		{"fleet-run", operation, campaigns, 3, askCampaign(campaign.Run)},
		{"fleet-restart", operation, campaigns | procedures, 3, askCampaign(campaign.Restart)},
		{"scheduled-switchover", operation, campaigns, 2, askCampaign(campaign.Switchover)},
		{"site-switch", operation, campaigns | replicas, 4, askCampaign(campaign.SiteSwitch)},
		{"site-failover", operation, campaigns | replicas, 2, failSiteOver},
		{"stop-campaign", command, campaigns, 2, func(s *schedule, _ *rand.Rand) { s.fleet.endAll(pair.ReasonAborted) }},
		{"drill", operation, campaigns, 12, askDrill},
		{"failback", operation, campaigns, 4, askFailback},
		{"stop-drill", command, campaigns, 2, askStopDrill},

		{"reclone", operation, procedures, 7, askReclone},
		{"upgrade", operation, procedures, 7, askUpgrade},
		{"decide-upgrade", repair, procedures, 5, func(s *schedule, r *rand.Rand) { s.decideUpgrade(s.anyPair(r), r) }},
		{"restart", operation, procedures, 7, askRestart},
		{"configure", command, procedures, 2, askConfigure},
		{"cancel", command, procedures, 4, askCancel},
	}
}

func (s *schedule) anyPair(r *rand.Rand) *world { return cmp.Or(s.target, pick(r, s.pairs...)) }

// anyPart picks one host of one pair.
func (s *schedule) anyPart(r *rand.Rand) *host {
	h := pick(r, s.anyPair(r).parts...)
	if s.target != nil && r.IntN(2) == 0 {
		h = s.anyMember(r)
	}
	h.w.logf("drawn: %s", h.name)
	return h
}

func (s *schedule) anyMember(r *rand.Rand) *host {
	w := s.anyPair(r)
	return w.hosts[pick(r, w.memberNames()...)]
}

func (s *schedule) anyAgent(r *rand.Rand) *agent { return s.anyPart(r).agent }

func (s *schedule) anyLink(r *rand.Rand) (from, to string) {
	peers := append(s.hostNames(), "w")
	order := r.Perm(len(peers))
	return peers[order[0]], peers[order[1]]
}

func (w *world) memberNames() []string {
	return []string{string(w.record.Primary), string(w.record.Mirror)}
}

// keepOff models an operator who switches a host off, and keeps it off for as long as the condition holds.
func (s *schedule) keepOff(a *agent, while func() bool) {
	a.powerOff()
	s.off[a.name] = append(s.off[a.name], while)
}

func (s *schedule) isKeptOff(a *agent) bool {
	return !a.alive && slices.ContainsFunc(s.off[a.name], func(while func() bool) bool { return while() })
}

// revive starts a dead agent or resumes a frozen one.
func (s *schedule) revive(a *agent) {
	if a.thaw(); !a.alive && !s.isKeptOff(a) {
		delete(s.off, a.name)
		s.logf("agent of %s starts", a.name)
		a.boot()
	}
}
