package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/shell"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// FailoverRemedy returns the steps of a pair's [Diagnosis] as one line, or "" if commits and automatic failover work.
func FailoverRemedy(p *witnessv1.Pair) string {
	if Protected(p) && len(Options(p)) == 0 || p.GetAsOf().GetStale() {
		return ""
	}
	return Diagnose(p, nil).Remedy()
}

// pairCommand returns a command line for a pair, quoted for a shell.
func pairCommand(p *witnessv1.Pair, verb string, args ...string) string {
	words := append([]string{"witnessctl", "pair", verb, p.GetName()}, args...)
	for i, word := range words {
		words[i] = shell.Quote(word)
	}
	return strings.Join(words, " ")
}

func waitStep(p *witnessv1.Pair, text string) NextStep {
	return NextStep{Text: text, Command: pairCommand(p, "watch")}
}

// mayRunWindows reports whether the hosts may lack sudo and systemd.
func mayRunWindows(p *witnessv1.Pair) bool { return strings.HasPrefix(primaryEngine(p), "sqlserver") }

// agentStep returns a step that runs a witness-agent command on a host.
func agentStep(p *witnessv1.Pair, host, verb, text string) NextStep {
	s := NextStep{Text: text, Command: "witness-agent " + verb, Host: host}
	if !mayRunWindows(p) {
		s.Command = "sudo " + s.Command
	}
	return s
}

// bringBackStep is for an unreachable host. Its command is harmless if the agent runs and only the network has failed.
func bringBackStep(p *witnessv1.Pair, host, effect string) NextStep {
	s := agentStep(p, host, "status", "bring "+host+" back (power, network, agent)"+effect)
	if !mayRunWindows(p) {
		s.Command = "sudo systemctl start witness-agent; " + s.Command
	}
	return s
}

// pairSteps returns what restores commits or automatic failover, or nil if there is no more than a warning to act on.
func pairSteps(p *witnessv1.Pair, witness *witnessv1.GetStatusResponse) []NextStep {
	c := conditionOf(p)
	switch _, older := olderState(p); {
	case p.GetStage() != witnessv1.Stage_STAGE_READY:
		return formingSteps(p)
	case c.GetService() == serviceSplit:
		return []NextStep{agentStep(p, c.GetSecondWriter(), "status", "cut clients off from "+c.GetSecondWriter()+
			" now, and keep its data, which may hold the only copy of some commits; then see why it accepts writes")}
	case hasUnrecordedBreakGlass(p):
		return []NextStep{waitStep(p, "wait until the witness has recorded the break glass, and start no host meanwhile")}
	case c.GetReason() == "AGENT_AHEAD_OF_RECORD":
		return []NextStep{{Command: "witnessctl status", Text: "leave the databases alone; check that these nodes are " +
			"the current witness, and follow docs/guides/recovery.md, After a recovery or a restore"}}
	case blockedPrimarySteps(p) != nil:
		return blockedPrimarySteps(p)
	case older:
		return olderSteps(p)
	case pulledPlugRemedy(p) != "":
		return []NextStep{waitStep(p, pulledPlugRemedy(p))}
	case awaitedProcedure(p) != nil:
		return procedureSteps(p)
	case CommitsWait(p):
		return waitingSteps(p)
	case c.GetService() == serviceUnknown:
		return []NextStep{waitStep(p, "wait a few seconds for the hosts to report")}
	case PrimaryUnreachable(p):
		return lostPrimarySteps(p)
	case c.GetService() == serviceDown:
		return stoppedPrimarySteps(p)
	case QuorumAtRisk(p):
		return append(nodeSteps(witness), NextStep{Command: "witnessctl status",
			Text: "keep all witness nodes up, or add nodes on other machines (docs/guides/nodes.md)"})
	case p.GetMode() != witnessv1.Mode_MODE_AUTOMATIC && isReplicating(findHost(p, p.GetMirror())):
		return []NextStep{resumeStep(p)}
	case p.GetMode() != witnessv1.Mode_MODE_AUTOMATIC:
		return append(mirrorSteps(p), resumeStep(p))
	case p.GetFailoverReady(), checkFailed(p):
		return nil
	}
	return append(mirrorSteps(p), exchangeSteps(p)...)
}

// hasUnrecordedBreakGlass reports whether the witness has yet to record a break glass. It never records that of a
// host outside the pair.
func hasUnrecordedBreakGlass(p *witnessv1.Pair) bool {
	return slices.ContainsFunc(AllHosts(p), func(h *witnessv1.HostState) bool {
		rep := h.GetReport()
		return rep.GetOverride() && rep.GetEpoch() > p.GetEpoch() && findMember(p, rep.GetEpochPrimary()) != nil
	})
}

func resumeStep(p *witnessv1.Pair) NextStep {
	return NextStep{Command: pairCommand(p, "resume"), Text: "once " + cmp.Or(p.GetPause().GetBy(), "its owner") +
		" confirms that the work is finished, turn automatic failover on"}
}

// formingSteps is for a pair that is new, only watched, or restored from a backup of the witness.
func formingSteps(p *witnessv1.Pair) []NextStep {
	for _, h := range AllHosts(p) {
		switch name := h.GetHost(); {
		case h.GetEpochFileWaived():
		case h.GetArrival().GetDo() != "":
			return []NextStep{agentStep(p, name, "doctor", h.GetArrival().GetDo())}
		case !h.GetFresh() && p.GetStage() == witnessv1.Stage_STAGE_RESTORED:
			return []NextStep{bringBackStep(p, name, "; if its disks were reverted, read docs/guides/recovery.md first"), {
				Text:    "only if " + name + " is gone for good and stays off, continue without it",
				Command: pairCommand(p, "adopt", "--host", name), Loses: true,
			}}
		case !h.GetFresh():
			return []NextStep{bringBackStep(p, name, "")}
		}
	}
	if p.GetStage() == witnessv1.Stage_STAGE_RESTORED {
		return []NextStep{{Command: pairCommand(p, "explain"), Text: "if this lasts, do what the failed checks say; " +
			"see docs/guides/recovery.md, After a recovery or a restore"}}
	}
	return nil
}

func procedureSteps(p *witnessv1.Pair) []NextStep {
	if p.GetProcedure().GetStep() == witnessv1.ProcedureStep_PROCEDURE_STEP_CONFIRM {
		return []NextStep{
			{Text: "finish the upgrade", Command: pairCommand(p, "upgrade", "--continue")},
			{Text: "return to the old version", Command: pairCommand(p, "upgrade", "--rollback")},
		}
	}
	return []NextStep{waitStep(p, "wait for it to finish")}
}

// awaitedProcedure is foregroundProcedure, unless that has lost a member and would make way for the repair (rule R32).
func awaitedProcedure(p *witnessv1.Pair) *witnessv1.Activity {
	a := foregroundProcedure(p)
	replacesMirror := a.GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_EXCHANGE
	switch {
	case p.GetCondition() == nil: // in earlier releases nothing makes way
		return a
	case PrimaryUnreachable(p) && a.GetCancelable():
		return nil
	case a.GetStopsPrimary():
		return a
	case PrimaryUnreachable(p), p.GetCondition().GetService() == serviceDown,
		!findHost(p, p.GetMirror()).GetFresh() && !replacesMirror:
		return nil
	}
	return a
}

// blockedPrimarySteps is for a stopped primary that its agent refuses to start, while the mirror cannot take over
// automatically. It returns nil for any other pair.
func blockedPrimarySteps(p *witnessv1.Pair) []NextStep {
	primary, m := findHost(p, p.GetPrimary()), findHost(p, p.GetMirror())
	e, standby := primary.GetReport().GetEngine(), m.GetReport().GetEngine()
	blocked := primary.GetFresh() && !e.GetRunning() && e.GetNotPromotable() != ""
	mirrorUnfit := isOlder(p, p.GetMirror()) || m.GetFresh() && standby.GetNotPromotable() != ""
	// A former primary's abandoned commits raise its position, but the ranking still has it behind.
	mirrorAhead := standby.GetPosition() > e.GetPosition() && standby.GetSystemId() == e.GetSystemId() &&
		!isOlder(p, p.GetMirror()) && findCopy(p, p.GetMirror()).GetBehind() == ""
	fix := agentStep(p, p.GetPrimary(), "doctor",
		fmt.Sprintf("fix what keeps %s from starting: %s", p.GetPrimary(), e.GetNotPromotable()))
	switch best := bestStandby(p); {
	case !blocked || awaitedProcedure(p) != nil || len(Options(p)) > 0:
	case best != "" && p.GetRight() == witnessv1.Right_RIGHT_SOLE:
		fix.Text += fmt.Sprintf("; but if %s has lost data, %s may have more", p.GetPrimary(), best)
		if mirrorAhead && e.GetPosition() > 0 {
			fix.Text += fmt.Sprintf("; %s reports more data, so accept no loss on %s", p.GetMirror(), p.GetPrimary())
		}
		return []NextStep{fix, dryRunStep(p, best, "before you give up any data"),
			{Text: "promote " + best + ", and give up whatever it lacks", Command: forceCommand(p, best), Loses: true}}
	case mirrorUnfit && mirrorAhead && e.GetPosition() > 0:
		// The primary's own remedy may be to accept a loss, which would open it on the lesser data.
		return []NextStep{agentStep(p, p.GetMirror(), "doctor", fmt.Sprintf(
			"%s reports more data than %s, so accept no loss on %[2]s; fix what keeps %[1]s from being promoted: %[3]s",
			p.GetMirror(), p.GetPrimary(), standby.GetNotPromotable()))}
	case mirrorUnfit:
		fix.Text = p.GetMirror() + " cannot take over, so " + fix.Text
		if mirrorAhead || hasUnknownEnd(p, findCopy(p, p.GetMirror())) { // one of the two positions is unknown
			fix.Text += "; but " + p.GetMirror() + " may have more"
		}
		return []NextStep{fix}
	}
	return nil
}

// stoppedPrimarySteps is for a primary that reports, but accepts no writes.
func stoppedPrimarySteps(p *witnessv1.Pair) (steps []NextStep) {
	primary := p.GetPrimary()
	switch h := findHost(p, primary); {
	case failsOver(p):
		steps = append(steps, waitStep(p, "wait: "+primary+" recovers, or "+p.GetMirror()+" takes over automatically"))
	case !findHost(p, p.GetMirror()).GetFresh() && p.GetRight() == witnessv1.Right_RIGHT_LEASED:
		steps = append(steps, bringBackStep(p, p.GetMirror(), ", so that it can take over"))
	case hostError(h) == "" && h.GetReport().GetEngine().GetStep() != "":
		steps = append(steps, waitStep(p, "wait until "+primary+" has started"))
	}
	steps = append(steps, agentStep(p, primary, "doctor", "fix what stops the database on "+primary+
		", which loses nothing; to check the host"))
	if p.GetMode() != witnessv1.Mode_MODE_AUTOMATIC {
		steps = append(steps, resumeStep(p))
	}
	if best := bestStandby(p); best != "" && !failsOver(p) {
		steps = append(steps, dryRunStep(p, best, "only if "+primary+" cannot be repaired"))
	}
	return steps
}

// lostPrimarySteps is for an unreachable primary. Resuming a paused pair would not help, because its mirror may lack
// commits. The steps end with a dry run, which states the loss and prints the command that accepts it.
func lostPrimarySteps(p *witnessv1.Pair) []NextStep {
	primary, mirror := p.GetPrimary(), p.GetMirror()
	m := findHost(p, mirror)
	effect := ": writes then resume, and nothing is lost"
	if p.GetPolicy().GetStrict() { // its commits also need a mirror
		effect = ", which loses nothing"
	}
	steps := []NextStep{bringBackStep(p, primary, effect)}
	switch {
	case hostReachingPrimary(p) != "":
		return []NextStep{agentStep(p, primary, "doctor", fmt.Sprintf(
			"repair the connection from %s to the witness, and force nothing: %s still reaches it", primary,
			hostReachingPrimary(p)))}
	case checkFailed(p):
		return slices.Insert(steps, 0, waitStep(p, "wait: "+mirror+" tries to take over, despite a failed check"))
	case failsOver(p):
		return slices.Insert(steps, 0, waitStep(p, "wait: "+mirror+" takes over automatically"))
	case !m.GetFresh() && p.GetSiteFailoverReady():
		return append(steps, waitStep(p, fmt.Sprintf(
			"wait: %s takes over automatically about %v after its last contact with %s, and may lack commits",
			p.GetSiteStandby(), siteLimit(p), primary)))
	case !m.GetFresh() && p.GetRight() == witnessv1.Right_RIGHT_LEASED:
		steps = append(steps, bringBackStep(p, mirror, ": it was synchronous, so it can take over"))
	case !m.GetFresh():
		steps = append(steps, bringBackStep(p, mirror, "; it may lack commits, and will not take over by itself"))
	case !m.GetReport().GetEngine().GetPromotable():
		steps = append(steps, agentStep(p, mirror, "doctor", "fix what keeps "+mirror+" from being promoted"))
	}
	best := bestStandby(p)
	switch {
	case len(p.GetCopies()) > 0: // a node of an earlier release sends no ranking
	case m.GetFresh():
		best = mirror
	case len(p.GetReplicas()) > 0:
		best = "REPLICA"
	}
	if best != "" {
		steps = append(steps, dryRunStep(p, best, "only if that is impossible"))
	}
	return steps
}

// mirrorSteps returns how to make the mirror a synchronous standby again, or nil if it is one.
func mirrorSteps(p *witnessv1.Pair) []NextStep {
	mirror := p.GetMirror()
	m, e := findHost(p, mirror), findHost(p, mirror).GetReport().GetEngine()
	switch {
	case plannedExposure(p) != "" && slices.ContainsFunc(p.GetDrained(),
		func(d *witnessv1.HostDrain) bool { return d.GetHost() == mirror }):
		return []NextStep{undrainStep(mirror)}
	case !m.GetFresh():
		return []NextStep{bringBackStep(p, mirror, ": it then catches up by itself")}
	case hostError(m) != "" && e.GetStep() != "":
		return []NextStep{agentStep(p, mirror, "doctor", mirror+" is retrying; if its error returns, fix the cause")}
	case hostError(m) != "" && !e.GetFollowing():
		return []NextStep{fixErrorStep(p, mirror)}
	case p.GetRight() != witnessv1.Right_RIGHT_SOLE:
		return nil
	case e.GetStep() == "" && !e.GetFollowing():
		return []NextStep{agentStep(p, mirror, "doctor", "find out why "+mirror+" is not replicating")}
	}
	steps := []NextStep{waitStep(p, "wait until "+mirror+" has caught up, which needs no action")}
	if w := leadingWarning(p); w != nil && w.GetSeverity() != witnessv1.Severity_SEVERITY_NOTICE {
		fix := warningStep(p, w)
		fix.Text = "if it makes no progress: " + w.GetHost() + ": " + w.GetText() + "; " + fix.Text
		steps = append(steps, fix)
	}
	return steps
}

func fixErrorStep(p *witnessv1.Pair, host string) NextStep {
	return agentStep(p, host, "doctor", "fix the error that "+host+" reports, and its agent retries; to check the fix")
}

func undrainStep(host string) NextStep {
	return NextStep{Text: "once the work on " + host + " is finished and it is up, end its drain",
		Command: "witnessctl host undrain " + shell.Quote(host)}
}

// leadingWarning returns the warning to act on first, or nil. Like the witness, it starts with the mirror's failed
// readiness checks.
func leadingWarning(p *witnessv1.Pair) *witnessv1.Warning {
	list := currentWarnings([]*witnessv1.HostState{findHost(p, p.GetMirror()), findHost(p, p.GetPrimary())})
	if i := slices.IndexFunc(list, (*witnessv1.Warning).GetNotReady); i >= 0 {
		return list[i]
	}
	list = slices.Concat(p.GetCondition().GetWarnings(), list)
	if i := slices.IndexFunc(list, (*witnessv1.Warning).GetBlocksRestart); i >= 0 {
		list = slices.Insert(list, 0, list[i]) // the remedy of another warning may be a restart
	}
	if list = sortBySeverity(list); len(list) > 0 {
		return list[0]
	}
	return nil
}

func warningStep(p *witnessv1.Pair, w *witnessv1.Warning) NextStep {
	text := cmp.Or(w.GetRemedy(), "fix that")
	if w.GetCommand() == "" {
		return NextStep{Text: text + "; to check the fix", Command: pairCommand(p, "explain")}
	}
	return NextStep{Text: text, Command: w.GetCommand(), Host: w.GetCommandHost()}
}

// hostSteps returns a step for each host that is duplicated, unreachable, failing or drained.
func hostSteps(p *witnessv1.Pair) (steps []NextStep) {
	for _, h := range AllHosts(p) {
		switch name := h.GetHost(); {
		case h.GetDuplicate() != nil:
			steps = append(steps, NextStep{Command: "witnessctl host list",
				Text: "shut down the copy of " + name + ", or give it a name and a certificate of its own; to check"})
		case !h.GetFresh():
			steps = append(steps, bringBackStep(p, name, ": it then catches up by itself"))
		case hostError(h) != "":
			steps = append(steps, fixErrorStep(p, name))
		}
	}
	for _, d := range p.GetDrained() {
		steps = append(steps, undrainStep(d.GetHost()))
	}
	return steps
}
