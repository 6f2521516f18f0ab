package health

import (
	"cmp"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
)

// riskDelay is how long a finding must last in the default profile, unless it is certain. It outlasts the restart of
// an agent and the redial of its links.
const riskDelay = 8 * time.Second

// riskFilter holds findings back until they have lasted. The loop owns it.
type riskFilter struct {
	since map[lease.Warning]lease.Instant // of the findings in the last call
}

// selectLasting returns the findings that are certain or have been present in every call for delay, the most severe
// first.
func (f *riskFilter) selectLasting(findings []warning.Finding, delay time.Duration, now lease.Instant) []lease.Warning {
	var risks []lease.Warning
	before := f.since
	f.since = nil
	for _, one := range findings {
		if !one.Certain {
			if f.since == nil {
				f.since = map[lease.Warning]lease.Instant{}
			}
			f.since[one.Warning] = cmp.Or(before[one.Warning], now)
		}
		if one.Certain || now.Sub(f.since[one.Warning]) >= delay {
			risks = append(risks, one.Warning)
		}
	}
	sortBySeverity(risks)
	return risks
}

// Contact is when another host's latest answer and its latest own request arrived; 0: never.
type Contact struct{ Answered, Called lease.Instant }

// CheckLinks finds the hosts that are evidently up, but do not answer this agent. Each agent dials its own link, and
// leases travel only on the primary's, so requests from the other host do not show that this direction works.
// contact reports false for a host that this agent has not called yet.
func CheckLinks(
	s *lease.State, st lease.Status, contact func(host string) (Contact, bool), now lease.Instant,
) (findings []warning.Finding) {
	isRecent := func(at lease.Instant) bool { return at != 0 && now.Sub(at) <= s.File.Timing.Lease }
	for _, peer := range s.Callees() {
		link, called := contact(peer.Host)
		if !called || isRecent(link.Answered) {
			continue
		}
		// A change of evidence restarts the delay, so a returning agent has time to be dialed.
		var evidence string
		switch {
		case isRecent(link.Called):
			evidence = "that agent reaches this one"
		case peer.Host == st.Peer.Host && (st.Following || st.Engine.MirrorAttached):
			evidence = "the databases replicate"
		default:
			continue // a host that is down shows in the pair's condition anyway
		}
		withReplica := st.Replica || peer.Host != st.Peer.Host
		effect := "while the witness is unreachable"
		if withReplica {
			effect = "once the replica is the mirror and the witness is unreachable"
		}
		findings = append(findings, warning.Finding{Warning: warning.AgentUnreachable.If(withReplica).With(
			fmt.Sprintf("this agent cannot reach the agent of %s at %s although %s, so a healthy primary may stop %s",
				peer.Host, peer.LinkAddress, evidence, effect),
			"check that the agent of "+peer.Host+" runs, and that its firewall and link.advertise admit this host")})
	}
	return findings
}
