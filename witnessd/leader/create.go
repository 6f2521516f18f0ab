package leader

import (
	"cmp"
	"context"
	"fmt"

	"github.com/witnessd/witnessd/witnessd/admission"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Create creates a pair, or returns the existing pair if it has the same members and policy.
func (t *Term) Create(ctx context.Context, spec pair.Create) (Reply, error) {
	r, err := t.runConfirmed(ctx, func(call *adminCall) { t.handleCreate(call, spec) })
	return r.reply, err
}

func (t *Term) handleCreate(call *adminCall, spec pair.Create) {
	existing := t.names[spec.Name]
	if bad := t.fillInstances(&spec, existing); bad != nil {
		call.sendReply(Reply{}, bad)
		return
	}
	if bad := pair.CheckSpec(spec); bad != nil {
		call.sendReply(Reply{}, bad)
		return
	}
	if existing != nil {
		if bad := checkSameSpec(*existing.record, spec); bad != nil {
			call.sendReply(Reply{}, bad)
			return
		}
		call.sendReply(Reply{Live: t.snapshotPair(existing)}, nil)
		return
	}
	if t.creating[spec.Name] != nil {
		call.sendReply(Reply{}, &pair.Refusal{Reason: pair.ReasonChangeUndecided, Do: "try again",
			Detail: fmt.Sprintf("pair %s is being created", spec.Name)})
		return
	}
	for _, m := range spec.Members {
		if bad := t.checkInstanceFree(m, spec.Name); bad != nil {
			call.sendReply(Reply{}, bad)
			return
		}
	}
	if bad := admission.AdmitCreate(t.observeFleet(nil), t.withPlaces(spec)); bad != nil {
		call.sendReply(Reply{}, bad)
		return
	}
	t.creating[spec.Name] = call
	for _, m := range spec.Members {
		t.claims[instanceKey{m.Host, m.Instance}] = spec.Name
	}
	id := t.NewID()
	c := pair.Command{
		Pair: id, Revision: t.Ledger.FirstRevision(), Term: t.number, At: t.Wall(), Body: spec,
	}
	t.submitEntry(proposalOutcome{pair: id, create: spec.Name, members: spec.Members}, ledger.EncodeCommand(c))
}

// withPlaces returns the spec with the places that its hosts have reported.
func (t *Term) withPlaces(spec pair.Create) pair.Create {
	for i, m := range spec.Members {
		if h := t.hosts[m.Host]; h != nil && len(h.lastReports) > 0 {
			spec.Members[i].Place = h.lastReports[0].State.Member.Place
		}
	}
	return spec
}

// fillInstances fills in omitted instance names, from the existing pair if there is one.
func (t *Term) fillInstances(spec *pair.Create, existing *pairState) *pair.Refusal {
	for i := range spec.Members {
		m := &spec.Members[i]
		if existing != nil && m.Instance == "" {
			known, _ := existing.record.Host(m.Host)
			m.Instance = known.Instance
		}
		if bad := t.chooseInstance(m); bad != nil {
			return bad
		}
	}
	return nil
}

// checkSameSpec refuses a spec that conflicts with the existing pair. Roles and mode change over time and are not
// compared, so that create stays idempotent.
func checkSameSpec(r pair.Record, spec pair.Create) *pair.Refusal {
	for _, m := range spec.Members {
		if known, ok := r.Host(m.Host); !ok || known.Instance != m.Instance {
			a := r.Members[0]
			b := r.Members[1]
			return &pair.Refusal{Reason: pair.ReasonNameTaken, Do: "choose another name, or remove that pair first",
				Detail: fmt.Sprintf("pair %s already exists, with instance %s on %s and %s on %s",
					r.Name, a.Instance, a.Host, b.Instance, b.Host)}
		}
	}
	// These can be set only after the creation, or were not specified.
	spec.Policy.Strict = r.Policy.Strict
	spec.Policy.SiteLimit = r.Policy.SiteLimit
	spec.Policy.SpareAfter = cmp.Or(spec.Policy.SpareAfter, r.Policy.SpareAfter)
	spec.Policy.Preference = r.Policy.Preference
	spec.Policy.Sites = r.Policy.Sites
	spec.Policy.DisposableTables = cmp.Or(spec.Policy.DisposableTables, r.Policy.DisposableTables)
	health := &spec.Policy.Health
	health.LeaveSick = health.LeaveSick || r.Policy.Health.LeaveSick
	health.MirrorLagTimeout = cmp.Or(health.MirrorLagTimeout, r.Policy.Health.MirrorLagTimeout)
	if r.Policy != spec.Policy {
		return &pair.Refusal{Reason: pair.ReasonNameTaken, Do: "change its policy instead",
			Detail: fmt.Sprintf("pair %s exists with another policy (profile %s)", r.Name, r.Policy.Profile)}
	}
	return nil
}

// takeCreateCall removes and returns the call that waits for a new pair, if any.
func (t *Term) takeCreateCall(name string) *adminCall {
	call := t.creating[name]
	delete(t.creating, name)
	return call
}

// handleCreateOutcome handles the outcome of a create proposal that the ledger watch has not delivered.
func (t *Term) handleCreateOutcome(out proposalOutcome) {
	switch {
	case out.err == nil && out.refusal == nil:
		return // the ledger watch will deliver it
	case out.err == nil:
		t.takeCreateCall(out.create).sendReply(Reply{}, out.refusal)
	case out.metricLabel() == "dropped":
		t.takeCreateCall(out.create).sendReply(Reply{}, ErrBusy)
	default:
		// It may still be committed, so its name and instances stay reserved until the term ends.
		t.creating[out.create].sendReply(Reply{}, ErrOutcomeUnknown)
		return
	}
	for _, m := range out.members {
		delete(t.claims, instanceKey{m.Host, m.Instance})
	}
}
