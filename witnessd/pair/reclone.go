package pair

import (
	"fmt"

	"github.com/witnessd/witnessd/internal/protocol"
)

// A reclone of the mirror has the steps expose, clone and arm: a new clone lacks acknowledged commits until it has
// caught up, so the pair must not be armed meanwhile (rule R8). A replica needs only the clone.

func (req RecloneRequest) claim(r *Record) claim {
	if r.IsReplica(req.Host) {
		return claim{touches: scopeProcedure, replica: req.Host}
	}
	return claim{name: "a reclone of the mirror", touches: scopeAll, need: needPlanned}
}

func (req RecloneRequest) plan(r Record, w Watch, now Instant) (Body, *Refusal) {
	// Such a standby acknowledges nothing, so the pair loses no protection while it is cloned.
	detached := w.keepsCommits(r, &w.lastKnown(r, req.Host).Report, now)
	switch {
	case !r.hasHost(req.Host):
		return nil, refuse(ReasonBadSpec, "see witnessctl pair show "+r.Name, "%q is not a host of pair %s", req.Host, r.Name)
	case req.Host == r.Primary:
		return nil, refuse(ReasonBadSpec, "switch over first", "%s is the primary of pair %s", req.Host, r.Name)
	case req.Host == r.Mirror && r.Policy.Strict && !(detached && r.Right == RightSole):
		return nil, refuse(ReasonStrict, "make a replica the mirror first, or turn --strict off with witnessctl pair set",
			"pair %s is strict, so commits would wait until %s is cloned", r.Name, req.Host)
	case req.Host == r.SiteStandby:
		return nil, refuse(ReasonBadSpec, "turn site failover off first with witnessctl pair set",
			"%s is the site standby of pair %s", req.Host, r.Name)
	}
	if bad := checkMaintenance(r, &w, KindReclone, []HostID{req.Host, r.Primary}, now); bad != nil {
		return nil, bad
	}
	p := Procedure{
		ID: r.procedureID(), Kind: KindReclone, Step: StepClone, Epoch: r.Epoch, Target: req.Host,
		Timeout: r.Policy.PromoteTimeout, By: req.By, Reason: req.Reason,
	}
	if req.Host == r.Mirror && !r.Policy.Strict {
		p.Step = StepExpose
	}
	return StartProcedure{Procedure: p}, nil
}

func (r *Record) recloneTask(h HostID) protocol.TaskKind {
	switch p := r.Procedure; {
	case h == r.Primary && p.Target == r.Mirror && p.Step != StepArm:
		return protocol.TaskExpose
	case h == p.Target && p.Step == StepClone:
		return protocol.TaskReclone
	}
	return protocol.TaskNone
}

func awaitReclone(r Record, w *Watch, now Instant) Body {
	target := r.Procedure.Target
	switch done, failure := readResult(r, w, target, now); {
	case failure != "":
		return r.failProcedure(ReasonAborted, failure)
	case !done:
		return nil
	case target == r.Mirror:
		return r.enterStep(StepArm, fmt.Sprintf("%s was cloned", target))
	}
	return r.completeProcedure(fmt.Sprintf("replica %s was cloned and is replicating", target))
}
