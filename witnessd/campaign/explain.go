package campaign

import (
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// Preview returns a pair's step as a dry run shows it, and why the step could not start now.
func (c Campaign) Preview(p Pair, step Step, now pair.Instant) (Step, *pair.Refusal) {
	r := p.Record
	switch {
	case c.Kind == SiteFailover:
		return c.previewPromotion(p, step, now)
	case c.Kind == SiteSwitch:
		_, bad := c.planSwitch(p, step.Host, now)
		step.Detail = "afterwards: " + rolesText(r, step.Host, chooseMirror(p, step.Host, now))
		return step, bad
	case step.Replica:
		c.Steps = nil // as in checkSwitchover
		if bad := c.checkRequest(p, c.restartRequest(step.Host), now); bad != nil {
			step.Reason = bad.Reason
			step.Detail = bad.Detail
		}
		return step, nil
	case c.returningReplica(r) != "": // an exchange is refused until the undrain has begun
		return step, checkReplicating(p, step.Host, now)
	}
	return step, c.Refusal(p, now)
}

// Remedy returns what to do about a step that has failed or was left, or "". r is the pair's current record.
func (c Campaign) Remedy(step Step, r pair.Record) string {
	relax := fmt.Sprintf("witnessctl pair set %s --strict=false", r.Name)
	switch {
	case step.State != Failed && step.State != Left:
		return ""
	case step.Reason == pair.ReasonWouldDiscard:
		return "if you accept that, repeat the command with --accept-discard"
	case c.Kind == SiteSwitch && step.Host == "":
		return "add a spare there with witnessctl replica add " + r.Name
	case c.Kind == SiteSwitch:
		return fmt.Sprintf("to continue: witnessctl fleet switchover --pair %s --to %s", r.Name, c.targetText())
	case step.Reason == pair.ReasonStrict:
		when := ""
		if slices.Contains(c.Hosts, r.Primary) {
			when = "once the drained host is the mirror, "
		}
		for _, x := range r.Replicas.All() {
			if c.Kind == Drain && x.Spare && !slices.Contains(c.Hosts, x.Host) {
				return fmt.Sprintf("%srun witnessctl pair replace-mirror %s --host %s and drain again; or run %s",
					when, r.Name, x.Host, relax)
			}
		}
		return "make a replica on another host its mirror, or run " + relax
	case step.Reason == pair.ReasonNotAutomatic && r.Mode != pair.ModeAutomatic:
		return "repeat the command after witnessctl pair resume " + r.Name
	case step.Reason == pair.ReasonProcedureUnderWay && CheckNoBackgroundWork(&r) != nil:
		return CheckNoBackgroundWork(&r).Do
	case c.Kind != SiteFailover:
		return ""
	case step.Reason == pair.ReasonExposed && r.Epoch == step.Epoch:
		return forceMirrorCommand(r)
	case step.Reason == pair.ReasonBetterCopy:
		return fmt.Sprintf("compare the copies: witnessctl pair failover %s --dry-run", r.Name)
	case step.Reason == pair.ReasonPrimaryHeard, step.Reason == pair.ReasonStaleEpoch:
		return "check that the site is off, and repeat the command"
	}
	return "see witnessctl pair show " + r.Name
}

// ExplainWait returns the refusal that keeps a waiting step of a running campaign from starting, or nil.
func (c Campaign) ExplainWait(p Pair, step Step, now pair.Instant) *pair.Refusal {
	host, _ := c.currentHost()
	isStarting := p.Watch.Pending.Active || (p.Record.Procedure != nil && p.Record.Procedure.Campaign == c.ID)
	if isStarting || !c.needsStep(p.Record, []Step{step}, host) {
		return nil
	}
	_, bad := c.Preview(p, step, now)
	if bad != nil && bad.Reason == pair.ReasonWouldDiscard {
		bad.Do += "; to add the flag, first run witnessctl fleet stop " + c.ID
	}
	return bad
}
