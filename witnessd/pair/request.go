package pair

import (
	"cmp"
	"fmt"
	"slices"
)

// AdminRequest is an operation that an operator can request. Only the types of this package implement it.
type AdminRequest interface {
	claim(r *Record) claim
	// plan returns the request's command; nil: nothing has to change. The record lacks a procedure that would make way.
	plan(r Record, w Watch, now Instant) (Body, *Refusal)
}

// claim is what a request needs of its pair (rule R32).
type claim struct {
	name     string // for the history of an operation that makes way
	touches  scope
	need     need   // 0: no operation makes way
	replica  HostID // a host besides the members whose report decides, if any
	campaign string // see Procedure
	// ignoresReports is set if the state of the hosts does not matter.
	ignoresReports bool
}

// currentNeed treats a repair as planned work if there is nothing to repair.
func (c claim) currentNeed(r *Record, w *Watch, now Instant) need {
	if (c.need == needForced && w.Host(r, r.Primary, now).Serves()) ||
		(c.need == needMirror && w.Host(r, r.Mirror, now).Follows()) {
		return needPlanned
	}
	return c.need
}

// CheckRequest returns why the pair would refuse a request now, or nil. It is the dry run of an [AdminCall].
func CheckRequest(r Record, w Watch, req AdminRequest, now Instant) *Refusal {
	_, _, bad := planRequest(r, w, req, now)
	return bad
}

// planRequest returns the request's command. If an operation has to make way first, it returns the command that ends
// that operation, and preempts is set. Nothing is ended for a request that would be refused, or change nothing.
func planRequest(r Record, w Watch, req AdminRequest, now Instant) (b Body, preempts bool, bad *Refusal) {
	c := req.claim(&r)
	n := c.currentNeed(&r, &w, now)
	free := r
	if c.touches&scopeProcedure != 0 {
		free = r.withoutProcedure()
	}
	if b, bad = req.plan(free, w, now); bad == nil && isNoOp(r, b) {
		return nil, false, nil
	}
	conflicts := slices.DeleteFunc(r.runningOperations(), func(op operation) bool { return op.occupies&c.touches == 0 })
	// A request does not preempt its own campaign, or the work that makes its replica usable.
	ownCampaign := c.campaign != "" && r.Procedure != nil && r.Procedure.Campaign == c.campaign
	dependent := ownCampaign || (r.worksOn(c.replica) && n != needForced)
	for _, op := range conflicts {
		if op.yields&n == 0 || dependent {
			return nil, false, op.refuseBusy(r)
		}
	}
	if bad != nil || len(conflicts) == 0 {
		return b, false, bad
	}
	return conflicts[0].abortFor(r, n, refuse(ReasonAborted, "", "it made way for %s", c.name)), true, nil
}

// handleAdminCall checks that an operator's request is based on the current state, and then proposes or refuses it.
func handleAdminCall(r Record, w Watch, e AdminCall, now Instant) (Watch, []Action) {
	if bad := checkCallIsCurrent(r, w, e); bad != nil {
		return w, []Action{Reply{Token: e.Token, Refusal: bad}}
	}
	body, preempts, bad := planRequest(r, w, e.Request, now)
	if bad == nil {
		w.trackRequest(&r, e.Request)
	}
	if bad != nil || body == nil {
		return w, []Action{Reply{Token: e.Token, Refusal: bad}}
	}
	w, acts := propose(r, w, body, e.Token, nil)
	if preempts {
		e.Revision = r.Revision + 1
		w.Pending.next = &e
	}
	return w, acts
}

// IsPreempting reports whether the pending command only makes way for a request. When it is applied, the request gets
// another [Propose], or a [Reply], with the same token.
func (w *Watch) IsPreempting() bool { return w.Pending.next != nil }

// trackRequest records what an accepted request tells this leader without a command.
func (w *Watch) trackRequest(r *Record, req AdminRequest) {
	switch req := req.(type) {
	case ForcedFailoverRequest:
		w.targetNamed = req.Target != ""
	case PromoteReplicaRequest:
		w.targetNamed = !req.RequireBest
	case WaiveEpochFileRequest:
		w.trackWaiver(r, req.Host)
	}
}

func (req CommandRequest) claim(r *Record) claim {
	c := claim{need: needPlanned, ignoresReports: true}
	replica := HostID("")
	switch b := req.Body.(type) {
	case SetMode:
		c.name = fmt.Sprintf("a change of the mode to %v", b.Mode)
		c.touches = scopeRoles
	case RemoveReplica:
		c.name = "the removal of " + string(b.Host)
		c.touches = scopeReplicas
		replica = b.Host
	case SetReplica:
		c.name = "a change of replica " + string(b.Replica.Host)
		c.touches = scopeReplicas
		replica = b.Replica.Host
	case ReplaceMirror:
		c.name = "the replacement of the mirror"
		c.touches = scopeHosts
		c.need = needMirror
	case Share:
		c.touches = scopeSettings
	case SetPolicy: // turning either off can end an outage, and never waits
		if (b.Policy.Strict && !r.Policy.Strict) || (b.Policy.SiteLimit > 0 && r.Policy.SiteLimit == 0) {
			c.touches = scopePolicy
		}
	}
	if c.touches&scopeHosts != 0 && r.procedureBlocks(replica) {
		c.touches |= scopeProcedure
	}
	return c
}

func (req CommandRequest) plan(r Record, w Watch, _ Instant) (Body, *Refusal) {
	return req.Body, cmp.Or(validateBody(req.Body), checkReplicaCommand(r, &w, req.Body), checkLastCopy(r, &w, req.Body))
}

// checkLastCopy refuses to take the mirror out of a pair whose primary last reported that it has no database.
func checkLastCopy(r Record, w *Watch, body Body) *Refusal {
	b, replaces := body.(ReplaceMirror)
	if !replaces || b.Member.Host == r.Mirror {
		return nil
	}
	primary := &w.lastKnown(r, r.Primary).Report
	if primary.Starting || !primary.Engine.Stopped || primary.Engine.showsData() {
		return nil
	}
	return refuse(ReasonNotServing, "first get a primary that accepts writes; see witnessctl pair explain "+r.Name,
		"the primary %s shows no data, so %s may have the last copy", r.Primary, r.Mirror)
}

// isNoOp reports whether the command would change nothing. Such a command is not recorded in the history.
func isNoOp(r Record, b Body) bool {
	switch b := b.(type) {
	case nil:
		return true
	case SetMode:
		return r.Mode == b.Mode && r.Pause == b.Pause
	case SetPolicy:
		return r.Policy == b.Policy
	case SetReplica:
		c, exists := r.Replicas.Find(b.Replica.Host)
		return exists && c.Spare == b.Replica.Spare && c.Delay == b.Replica.Delay
	default:
		return false
	}
}

// validateBody rejects a command that Apply would certainly refuse. Proposing it would briefly block other
// decisions.
func validateBody(b Body) *Refusal {
	switch b := b.(type) {
	case SetPolicy:
		if bad := b.Policy.Validate(); len(bad) > 0 {
			return refuse(ReasonBadSpec, b.Policy.chooseRemedy(), "%s", bad[0])
		}
	case Share:
		return checkShared(b)
	}
	return nil
}

func checkCallIsCurrent(r Record, w Watch, e AdminCall) *Refusal {
	why := agentAhead(r, w)
	switch {
	case r.Stage == StageRemoved:
		return refuse(ReasonRemoved, "", "pair %s was removed", r.Name)
	case why != "":
		// Each command raises the revision, so a record that has lost history would eventually appear up to date.
		return refuse(ReasonAhead, "see docs/guides/recovery.md, An agent is ahead of the witness", "%s", why)
	case e.Revision != 0 && e.Revision != r.Revision:
		return StaleRevision(r, e.Revision)
	case e.Epoch != 0 && e.Epoch != r.Epoch:
		return refuse(ReasonStaleEpoch, reloadAndRetry, "the request is based on epoch %d of pair %s, which is now at %d",
			e.Epoch, r.Name, r.Epoch)
	case w.Pending.Active:
		return refuse(ReasonChangeUndecided, "try again", "another change to pair %s is being committed", r.Name)
	}
	return nil
}
