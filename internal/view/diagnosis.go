package view

import (
	"cmp"
	"slices"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Diagnosis is what every screen leads with while something is wrong. Its texts are clauses without a final period,
// and may quote what hosts report.
type Diagnosis struct {
	Level   Level
	Clients string     // what clients experience
	Why     string     // the cause
	Steps   []NextStep // the safest first; each later one is for when those before it do not help

	quoted Remark // the warning that Why and Steps give in full, which a screen need not repeat
}

// quoteWarning makes a warning the cause, and its remedy the only step.
func (d *Diagnosis) quoteWarning(w *witnessv1.Warning) {
	d.quoted = formatWarnings([]*witnessv1.Warning{w})[0]
	d.Why = d.quoted.Label() + " from " + w.GetHost() + " (" + w.GetCode() + "): " + w.GetText()
	d.Steps = []NextStep{warningStep(w)}
}

// NextStep is one thing that an operator can do.
type NextStep struct {
	Text    string
	Command string // quoted for a POSIX shell; empty: there is none
	Host    string // where Command runs, such as "db1" or "each database host"; empty: wherever witnessctl works
	Loses   bool   // it may give up acknowledged commits
}

// Healthy reports whether there is nothing to show.
func (d Diagnosis) Healthy() bool { return d.Level == Fine }

// Where tells where to run the step's command, or returns "" if it has none.
func (s NextStep) Where() string {
	switch {
	case s.Command == "":
		return ""
	case s.Host == "":
		return "from any admin machine"
	}
	return "on " + s.Host
}

// Diagnose returns the diagnosis of a pair. witness may be nil; with it, the steps name the nodes that are down.
func Diagnose(p *witnessv1.Pair, witness *witnessv1.GetStatusResponse) Diagnosis {
	s := StateOf(p)
	switch {
	case p.GetStage() == witnessv1.Stage_STAGE_REMOVED:
		return Diagnosis{Level: s.Level, Clients: "unknown: the witness no longer manages this pair",
			Why:   cmp.Or(s.Note, "it was removed"),
			Steps: []NextStep{{Text: "see the current pairs", Command: "witnessctl pair list"}}}
	case p.GetAsOf().GetStale():
		return diagnoseRecord(p, witness)
	case s.Level == Fine:
		return Diagnosis{Level: Fine}
	}
	urgent, routine := wordAdvice(p)
	d := Diagnosis{Level: s.Level, Clients: describeClients(p), Why: describeCause(p, s), Steps: urgent}
	if len(d.Steps) == 0 && QuorumAtRisk(p) {
		d.Steps = append(nodeSteps(witness), NextStep{Command: "witnessctl status",
			Text: "keep all witness nodes up, or add nodes on other machines (docs/guides/nodes.md)"})
	}
	if len(d.Steps) > 0 {
		return d
	}
	w := leadingWarning(p)
	onlyWarns := s.Note == worstWarning(p) || s.Note == layoutNote(p)
	d.Steps = routine
	switch {
	case findLoss(p) != nil && s.Level == Attention && Protected(p):
		d.quoteWarning(findLoss(p))
		d.Steps = append(d.Steps, routine...)
	case onlyWarns && s.Level == Attention && w.GetSeverity() == witnessv1.Severity_SEVERITY_NOTICE:
		return Diagnosis{Level: Fine}
	case w != nil && onlyWarns, checkFailed(p) && w.GetNotReady():
		d.quoteWarning(w)
	case len(d.Steps) > 0:
	case p.GetFailoverBlocked().GetReason() == "MIRROR_NOT_PROMOTABLE":
		d.Steps = []NextStep{fixErrorStep(p, p.GetMirror())}
	case p.GetStage() == witnessv1.Stage_STAGE_FORMING:
		d.Steps = []NextStep{waitStep(p, "fix that cause, if it lasts; the pair then begins by itself"),
			{Command: pairCommand(p, "remove"), Text: "to name another primary, first correct initial_primary in any " +
				"file that declares the pair; removing it now changes no data"}}
	default:
		d.Steps = []NextStep{waitStep(p, "see whether this passes by itself"),
			{Text: "find the cause in the hosts' full reports", Command: pairCommand(p, "show", "--verbose")}}
	}
	return d
}

// diagnoseRecord is for a stale response, which has no reports of hosts.
func diagnoseRecord(p *witnessv1.Pair, witness *witnessv1.GetStatusResponse) Diagnosis {
	hosts := p.GetPrimary() + " and " + p.GetMirror()
	switch {
	case witness != nil && witness.GetLeader() == "":
		return diagnoseQuorum(witness, hosts)
	case p.GetAsOf().GetLeader() == "":
		d := diagnoseQuorum(nil, hosts)
		d.Clients = clientsWithoutQuorum
		d.Why = "the witness has no leader"
		return d
	}
	return Diagnosis{Level: StateOf(p).Level, Clients: "unknown", Why: "this is only the last recorded state",
		Steps: []NextStep{{Text: "ask the leader", Command: pairCommand(p, "show")}}}
}

// describeClients says that clients can write only if the primary has just reported so.
func describeClients(p *witnessv1.Pair) string {
	c := p.GetCondition()
	primary := p.GetPrimary()
	switch {
	case c.GetService() == serviceSplit:
		return "can write to both " + primary + " and " + c.GetSecondWriter() + ", whose data diverges (split brain)"
	case CommitsWait(p):
		return "hang: their commits wait for a synchronous standby"
	case Serves(p):
		return cmp.Or(describeSickService(p), "can write to "+primary+describeRisk(p))
	case p.GetStage() != witnessv1.Stage_STAGE_READY:
		return "unknown: the witness is not in control of this pair, and would not fail it over"
	case c.GetService() == serviceDown:
		return "cannot write"
	case c.GetService() == serviceUnknown:
		return "unknown until " + primary + " reports"
	case foregroundProcedure(p).GetStopsPrimary():
		return "cannot write until the " + foregroundProcedure(p).GetName() + " has finished"
	case hostReachingPrimary(p) != "":
		return "can probably still write to " + primary + ", which " + hostReachingPrimary(p) + " reaches"
	case p.GetRight() == witnessv1.Right_RIGHT_LEASED && findHost(p, p.GetMirror()).GetFresh():
		return "cannot write"
	}
	return "cannot write, unless " + primary + " still runs and only its contact with the witness is lost"
}

// isFailedCheck excludes notices, such as that checks are still pending.
func isFailedCheck(w *witnessv1.Warning) bool {
	return w.GetNotReady() && w.GetSeverity() != witnessv1.Severity_SEVERITY_NOTICE
}

// describeRisk continues "clients can write" with what they are not protected from.
func describeRisk(p *witnessv1.Pair) string {
	switch {
	case len(findKeepers(p)) > 0:
		return ", but acknowledged rows are missing there"
	case foregroundProcedure(p).GetStopsPrimary():
		return ", but are about to be disconnected"
	case slices.ContainsFunc(HostWarnings(findHost(p, p.GetPrimary())), isFailedCheck):
		return " as far as its agent can tell, but a check fails there, so writes may fail or hang"
	case p.GetFailoverReady() && describeDetachment(p) != "":
		return ", but their commits may wait until " + p.GetMirror() + " returns or the mirror timeout ends"
	case checkFailed(p):
		return "; a failover would be attempted, but may fail"
	case !p.GetFailoverReady():
		return ", but there is no automatic failover"
	case Critical(p) != "":
		return describeCritical(p)
	case Protected(p):
		return ", and automatic failover is ready"
	}
	return ""
}

// describeCause expands the note of a state, which is written for one line of a list.
func describeCause(p *witnessv1.Pair, s State) string {
	c := p.GetCondition()
	primary := p.GetPrimary()
	mirror := p.GetMirror()
	switch _, older := olderState(p); {
	case p.GetStage() == witnessv1.Stage_STAGE_RESTORED:
		return "the witness was restored, and needs every host to tell which is the primary: " + s.Note
	case older:
		return olderCause(p)
	case p.GetStage() != witnessv1.Stage_STAGE_READY, c.GetService() == serviceSplit, CommitsWait(p):
	case foregroundProcedure(p) != nil:
		return joinClauses(s.Note, firstHostError(p))
	case PrimaryUnreachable(p):
		return joinClauses("the primary "+overdueText(findHost(p, primary), primary), whyNoFailover(p))
	case c.GetService() == serviceDown:
		return joinClauses("the primary "+primary+" is down: "+s.Note, whyNoFailover(p))
	case c.GetProtection() == protectionPaused && !isReplicating(findHost(p, mirror)):
		return "an operator turned automatic failover off: " + s.Note + "; also, " + exposureCause(p)
	case c.GetProtection() == protectionPaused:
		return "an operator turned automatic failover off: " + s.Note
	case c.GetProtection() == protectionExposed && exposureCause(p) == describeKnownLoss(p) && describeKnownLoss(p) != "":
		return "automatic failover is off: " + s.Note
	case c.GetProtection() == protectionExposed:
		return primary + " commits without a synchronous standby: " + s.Note
	}
	return cmp.Or(s.Note, Blocked(p))
}

// whyNoFailover explains why the mirror does not replace a failed primary, or returns "" if it will.
func whyNoFailover(p *witnessv1.Pair) string {
	mirror := p.GetMirror()
	switch m := findHost(p, mirror); {
	case failsOver(p), checkFailed(p), p.GetFailoverBlocked() == nil:
		return ""
	case !m.GetFresh():
		return "the mirror " + overdueText(m, mirror)
	case p.GetMode() != witnessv1.Mode_MODE_AUTOMATIC:
		return mirror + " was not promoted, because automatic failover is off: " + pausedBy(p) + "; it may lack commits"
	case p.GetRight() == witnessv1.Right_RIGHT_SOLE && !p.GetPolicy().GetStrict():
		return mirror + " was not promoted, because " + p.GetPrimary() + " may have committed without it"
	}
	return "no failover: " + Blocked(p)
}

// IsCloneBlocked reports whether the waiting commits of a strict pair keep a clone from finishing.
func IsCloneBlocked(p *witnessv1.Pair) bool {
	return CommitsWait(p) && slices.ContainsFunc(currentWarnings(p.GetHosts()), func(w *witnessv1.Warning) bool {
		return w.GetCode() == "clone_blocked"
	})
}
