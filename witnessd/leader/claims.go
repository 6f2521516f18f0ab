package leader

import (
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// defaultInstance is the instance name in the example agent configuration.
const defaultInstance = "main"

// chooseInstance fills in an omitted instance name: the host's only unpaired instance, or defaultInstance.
func (t *Term) chooseInstance(m *pair.Member) *pair.Refusal {
	if m.Instance != "" {
		return nil
	}
	var free []string
	if h := t.hosts[m.Host]; h != nil {
		for _, r := range h.lastReports {
			if name := r.State.Member.Instance; t.claims[instanceKey{m.Host, name}] == "" {
				free = append(free, name)
			}
		}
	}
	switch {
	case len(free) == 0, slices.Contains(free, defaultInstance):
		m.Instance = defaultInstance
	case len(free) == 1:
		m.Instance = free[0]
	default:
		slices.Sort(free)
		return &pair.Refusal{Reason: pair.ReasonBadSpec, Do: fmt.Sprintf("specify one: %s=%s", m.Host, free[0]),
			Detail: fmt.Sprintf("host %s has several instances without a pair: %s", m.Host, strings.Join(free, ", "))}
	}
	return nil
}

// checkInstanceFree refuses an instance that belongs to another pair, because it would get conflicting orders.
func (t *Term) checkInstanceFree(m pair.Member, name string) *pair.Refusal {
	other, taken := t.claims[instanceKey{m.Host, m.Instance}]
	if !taken || other == name {
		return nil
	}
	return &pair.Refusal{
		Reason: pair.ReasonHostConflict,
		Detail: fmt.Sprintf("instance %s of host %s belongs to pair %s", m.Instance, m.Host, other),
		Do:     "choose another instance, or remove that pair first",
	}
}

// claimInstance reserves an instance for a pair whose change is about to be proposed.
func (t *Term) claimInstance(ps *pairState, m pair.Member) *pair.Refusal {
	if bad := t.checkInstanceFree(m, ps.record.Name); bad != nil {
		return bad
	}
	// While another change is pending, the request will be refused, and must not replace the claim of that change.
	if p := (instanceKey{m.Host, m.Instance}); t.claims[p] == "" && !ps.watch.Pending.Active {
		t.claims[p] = ps.record.Name
		ps.claimed = p
	}
	return nil
}

// releaseClaims releases the instance and the drill site that were reserved for a pending change.
func (t *Term) releaseClaims(ps *pairState) {
	ps.startsDrill = false
	if ps.claimed != (instanceKey{}) {
		delete(t.claims, ps.claimed)
		ps.claimed = instanceKey{}
	}
}
