package view

import (
	"fmt"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Mend is what can be done so that a pair would fail over again; empty: it would, or that is not known.
func Mend(p *witnessv1.Pair) string {
	name, mirror := p.GetName(), p.GetMirror()
	m, e := host(p, mirror), host(p, mirror).GetReport().GetEngine()
	sole := p.GetRight() == witnessv1.Right_RIGHT_SOLE
	switch {
	case p.GetFailoverReady(), p.GetAsOf().GetStale(), p.GetStage() != witnessv1.Stage_STAGE_READY:
		return ""
	case !m.GetHeard() && !host(p, p.GetPrimary()).GetHeard():
		return "" // the witness's leader has just changed
	case p.GetProcedure() != nil:
		return "wait for its end: witnessctl pair watch " + name
	case p.GetMode() != witnessv1.Mode_MODE_AUTOMATIC:
		return "witnessctl pair resume " + name
	case checkFailed(p):
		return checkRemedy(p)
	case sole && !host(p, p.GetPrimary()).GetFresh():
		return fmt.Sprintf("bring %s back; or, if the commits that %s lacks may be lost: witnessctl pair failover %s "+
			"--force --epoch %d --accept-loss", p.GetPrimary(), mirror, name, p.GetEpoch())
	case !m.GetFresh():
		return "start " + mirror + " and its agent; on that host witness-agent doctor says what keeps it from the witness"
	case sole && (e.GetStep() != "" || e.GetFollowing()):
		if warns := warning(p); warns != "" {
			return "mend what may keep " + mirror + " from having everything; " + warns
		}
		return "nothing: the pair arms by itself when " + mirror + " has everything; witnessctl pair watch " + name +
			" shows how far it is"
	case m.GetReport().GetComplaint() != "":
		return "mend what " + mirror + " complains of, and the pair arms by itself: " + m.GetReport().GetComplaint()
	case sole:
		return "look at the log of the agent of " + mirror + ", which should make it follow"
	default:
		return ""
	}
}

// checkRemedy is the remedy of the failed readiness check that the witness names: the mirror's first.
func checkRemedy(p *witnessv1.Pair) string {
	const attempted = "until the check passes, a failover would still be attempted, but may fail"
	for _, name := range []string{p.GetMirror(), p.GetPrimary()} {
		for _, w := range HostWarnings(host(p, name)) {
			switch {
			case !w.GetNotReady() || !host(p, name).GetFresh():
			case w.GetRemedy() == "":
				return attempted
			default:
				return w.GetRemedy() + "; " + attempted
			}
		}
	}
	return attempted
}
