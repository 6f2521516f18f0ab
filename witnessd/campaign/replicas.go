package campaign

import (
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// checkReplicating requires a fresh report that a host replicates in the current epoch.
func checkReplicating(p Pair, host pair.HostID, now pair.Instant) *pair.Refusal {
	r := p.Record
	rep, _, _ := p.Watch.SeenOf(r, host, now)
	compared := r.Replicas == nil || rep.Followed == r.Epoch
	if p.Watch.Fresh(r, host, now) && rep.Epoch == r.Epoch && rep.Engine.Following && compared {
		return nil
	}
	return &pair.Refusal{Reason: pair.ReasonNotFollowing, Do: "see witnessctl pair show " + r.Name,
		Detail: fmt.Sprintf("%s is not known to replicate from %s", host, r.Primary)}
}

// restartReplica starts a replica's step, or fails it at once: no replica may hold up its pair.
func (c Campaign) restartReplica(p Pair, step Step, now pair.Instant) Action {
	request := c.restartRequest(step.Host)
	if p.Watch.Host(&p.Record, step.Host, now).Contact == pair.Awaited {
		return Refresh{Pair: step.Pair}
	}
	if bad := c.checkRequest(p, request, now); bad != nil {
		return Move{step.withRefusal(Failed, bad)}
	}
	return Submit{Pair: step.Pair, Request: request}
}

// mayReturn reports whether an undrain moves a pair's primary back to a host. A spare may have replaced that host as
// the mirror meanwhile. A pair that has left the host's site altogether stays where it is.
func mayReturn(r pair.Record, host pair.HostID) bool {
	x, _ := r.Replicas.Find(host)
	return hasMember(r, host) || r.IsLocalSpare(x)
}

// returningReplica returns the replica to which an undrain has yet to move the pair's primary, or "".
func (c Campaign) returningReplica(r pair.Record) pair.HostID {
	if c.Kind != Undrain || r.Replicas == nil {
		return ""
	}
	if i := c.findStep(r.ID, Waiting); i >= 0 && r.IsReplica(c.Steps[i].Host) {
		return c.Steps[i].Host
	}
	return ""
}

// awaitedReplica returns the host on which the script ran last if the pair's replica there has not resumed, or "".
// Otherwise a run could take all replicas from their readers, or carry a bad upgrade on to the mirror.
func awaitedReplica(p Pair, hostSteps []Step, now pair.Instant) pair.HostID {
	if p.Record.Replicas == nil {
		return ""
	}
	for _, step := range slices.Backward(hostSteps) {
		if step.State != Done {
			continue
		}
		if p.Record.IsReplica(step.Host) && checkReplicating(p, step.Host, now) != nil {
			return step.Host
		}
		break
	}
	return ""
}

// CheckNoBackgroundWork returns a refusal while a procedure works on one of the pair's replicas.
func CheckNoBackgroundWork(r *pair.Record) *pair.Refusal {
	if r.Procedure == nil || r.IsBusy() {
		return nil
	}
	return &pair.Refusal{Reason: pair.ReasonProcedureUnderWay,
		Do:     "wait for it to finish, or run witnessctl pair cancel " + r.Name,
		Detail: fmt.Sprintf("the %v of replica %s is under way, and would be aborted", r.Procedure.Kind, r.Procedure.Target)}
}

// listWorkOn returns a risk for each procedure on a replica, and each pause, that a script on the host could disturb.
func (c Campaign) listWorkOn(host pair.HostID, s FleetView) (risks []Step) {
	for i := range s.Pairs {
		r := &s.Pairs[i].Record
		if bad := CheckNoBackgroundWork(r); bad != nil && r.Procedure.Target == host {
			risks = append(risks, Step{Host: host, State: Left, Reason: bad.Reason, Detail: r.Name + ": " + bad.Detail})
		}
		if _, there := r.Host(host); there && r.Mode != pair.ModeAutomatic && c.IsUnattendedIn(&s.Pairs[i]) {
			risks = append(risks, Step{Host: host, State: Left, Reason: pair.ReasonNotAutomatic,
				Detail: fmt.Sprintf("pair %s was paused meanwhile, so the script does not start on %s", r.Name, host)})
		}
	}
	return risks
}
