package agent

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/internal/warning"
)

// A risk is a warning that this host lacks something which a guarantee needs: a fence, a link to its partner, or a
// route for clients. Risks are reported apart from the other warnings, so that no decision and no planned operation
// depends on them, whatever the release of the witness.

// riskDelay is how long a finding must last in the default profile, unless it cannot be transient. It outlasts the
// restart of an agent and the redial of its links.
const riskDelay = 8 * time.Second

// finding is a risk that is present now, but may not have lasted yet.
type finding struct {
	hold.Warning
	certain bool // it is no transient, and is reported without riskDelay
}

// riskFilter holds findings back until they have lasted. The loop owns it.
type riskFilter struct {
	since map[hold.Warning]hold.Instant // of the findings in the last call
}

// selectLasting returns the findings that are certain or have been present in every call for delay, the most severe
// first.
func (f *riskFilter) selectLasting(findings []finding, delay time.Duration, now hold.Instant) (risks []hold.Warning) {
	before := f.since
	f.since = nil
	for _, one := range findings {
		if !one.certain {
			if f.since == nil {
				f.since = map[hold.Warning]hold.Instant{}
			}
			f.since[one.Warning] = cmp.Or(before[one.Warning], now)
		}
		if one.certain || now.Sub(f.since[one.Warning]) >= delay {
			risks = append(risks, one.Warning)
		}
	}
	sortBySeverity(risks)
	return risks
}

// findRisks returns the risks of an instance whose pair has formed.
func (a *Agent) findRisks(i *instance, st hold.Status, now hold.Instant) []hold.Warning {
	var findings []finding
	if st.Managed && !i.drill.isSilent(now) {
		findings = slices.Concat(a.checkFence(i, st), a.checkLinks(i, st, now), i.hooks.checkPrimaryHooks(st),
			i.vip.checkAddresses(), i.checkPoolers(st))
	}
	return i.risks.selectLasting(findings, i.state.File.Timing.Scale(riskDelay), now)
}

// checkFence finds that guarantee G1 does not hold on this host.
func (a *Agent) checkFence(i *instance, st hold.Status) []finding {
	const effect = "split brain is possible if the agent is killed or frozen"
	if level, _ := a.fenceLevel(i); level != fence.LevelEngine {
		return nil
	}
	if !a.wantsKernel() && a.config.Fence.Level != config.FenceGate {
		return []finding{{certain: true, Warning: warning.FenceLevelChosen.With(
			"fence.level is set to engine, so "+effect, "")}}
	}
	// A kernel fence may fail only for a moment, and a watchdog process needs a moment to start.
	mayRecover := i.kernel.fence != nil || a.opts.StartGuard != nil
	return []finding{{certain: !mayRecover, Warning: warning.FenceFallback.If(st.Replica).With(
		"the fence fell back to level engine, so "+effect,
		"enable the kernel fence, which needs nf_tables and CAP_NET_ADMIN (witness-agent doctor tests it), or accept "+
			"the risk with fence.level: engine")}}
}

// checkLinks finds the hosts that are evidently up, but do not answer this agent. Each agent dials its own link, and
// leases travel only on the primary's, so requests from the other host do not show that this direction works.
func (a *Agent) checkLinks(i *instance, st hold.Status, now hold.Instant) (findings []finding) {
	isRecent := func(at hold.Instant) bool { return at != 0 && now.Sub(at) <= i.state.File.Timing.Lease }
	for _, peer := range i.state.Callees() {
		link := a.peers[peer.Host]
		if link == nil || isRecent(link.answered) {
			continue
		}
		// A change of evidence restarts the delay, so a returning agent has time to be dialed.
		var evidence string
		switch {
		case isRecent(link.called):
			evidence = "that agent reaches this one"
		case peer.Host == st.Peer.Host && (st.Following || st.Engine.MirrorAttached):
			evidence = "the databases replicate"
		default:
			continue // a host that is down shows in the pair's condition anyway
		}
		withReplica, effect := st.Replica || peer.Host != st.Peer.Host, "while the witness is unreachable"
		if withReplica {
			effect = "once the replica is the mirror and the witness is unreachable"
		}
		findings = append(findings, finding{Warning: warning.AgentUnreachable.If(withReplica).With(
			fmt.Sprintf("this agent cannot reach the agent of %s at %s although %s, so a healthy primary may stop %s",
				peer.Host, peer.LinkAddress, evidence, effect),
			"check that the agent of "+peer.Host+" runs, and that its firewall and link.advertise admit this host")})
	}
	return findings
}

// checkPrimaryHooks finds that the hooks which may route clients to a primary have not all succeeded.
func (h *hookNotifier) checkPrimaryHooks(st hold.Status) []finding {
	const effect = "clients may not reach this primary"
	switch {
	case h.routed || !st.Serving:
		return nil
	case h.failure.Command == "":
		return []finding{{Warning: warning.PrimaryHookFailed.With("a primary hook is still running, so "+effect,
			"find out what it waits for; the agent terminates it at its timeout, and retries it")}}
	}
	return []finding{{certain: true, Warning: warning.PrimaryHookFailed.With(
		fmt.Sprintf("%s, because the primary hook %s failed: %s", effect, h.failure.Command, h.failure.Detail),
		"fix the cause, and the agent retries the hook within 10 s")}}
}

// checkAddresses finds the virtual IPs that are not where they should be. The keeper retries by itself.
func (v *virtualIPs) checkAddresses() (findings []finding) {
	for _, a := range v.Show() {
		if a.Trouble != "" || v.serving && a.Interface == "" {
			findings = append(findings, finding{Warning: warning.VirtualIPFailed.With(
				"clients may not reach the primary at the virtual IP "+a.Address,
				cmp.Or(a.Trouble, "it has not been added yet; see the agent's log"))})
		}
	}
	return findings
}

// checkPoolers finds that PgBouncer has not been resumed although there is a primary.
func (i *instance) checkPoolers(st hold.Status) []finding {
	if !i.pools.MayBePaused() || !i.hasServingPrimary(st) {
		return nil
	}
	return []finding{{Warning: warning.PoolerNotResumed.With(
		"RESUME has not succeeded on every PgBouncer, so clients may still wait there",
		"make its admin console reachable from this host (witness-agent doctor tests it), and the agent retries")}}
}
