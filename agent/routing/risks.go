package routing

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
)

// FindRisks returns why clients may not reach the primary.
func (r *Router) FindRisks(s *lease.State, st lease.Status) []warning.Finding {
	return slices.Concat(r.hooks.checkPrimaryHooks(st), r.vip.checkAddresses(), r.checkPoolers(s, st),
		r.gate.logins.checkLogins())
}

// checkPrimaryHooks finds that the hooks which may route clients to a primary have not all succeeded.
func (h *hookNotifier) checkPrimaryHooks(st lease.Status) []warning.Finding {
	const effect = "clients may not reach this primary"
	switch {
	case h.routed || !st.Serving:
		return nil
	case h.failure.Command == "":
		return []warning.Finding{{Warning: warning.PrimaryHookFailed.With("a primary hook is still running, so "+effect,
			"find out what it waits for; the agent terminates it at its timeout, and retries it")}}
	}
	return []warning.Finding{{Certain: true, Warning: warning.PrimaryHookFailed.With(
		fmt.Sprintf("%s, because the primary hook %s failed: %s", effect, h.failure.Command, h.failure.Detail),
		"fix the cause, and the agent retries the hook within 10 s")}}
}

// checkAddresses finds the virtual IPs that are not where they should be. The keeper retries by itself.
func (v *virtualIPs) checkAddresses() (findings []warning.Finding) {
	for _, a := range v.Show() {
		if a.Trouble != "" || (v.serving && a.Interface == "") {
			findings = append(findings, warning.Finding{Warning: warning.VirtualIPFailed.With(
				"clients may not reach the primary at the virtual IP "+a.Address,
				cmp.Or(a.Trouble, "it has not been added yet; see the agent's log"))})
		}
	}
	return findings
}

// checkPoolers finds that PgBouncer has not been resumed although there is a primary.
func (r *Router) checkPoolers(s *lease.State, st lease.Status) []warning.Finding {
	if !r.pools.MayBePaused() || !r.hasServingPrimary(s, st) {
		return nil
	}
	return []warning.Finding{{Warning: warning.PoolerNotResumed.With(
		"RESUME has not succeeded on every PgBouncer, so clients may still wait there",
		"make its admin console reachable from this host (witness-agent doctor tests it), and the agent retries")}}
}
