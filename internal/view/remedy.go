package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/proc"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// This file and remedy_request.go put the witness's advice into words and commands. They choose no step.

// FailoverRemedy returns the steps of a pair's [Diagnosis] as one line, or "" if commits and automatic failover work.
func FailoverRemedy(p *witnessv1.Pair) string {
	if (Protected(p) && len(Options(p)) == 0) || p.GetAsOf().GetStale() {
		return ""
	}
	return Diagnose(p, nil).Remedy()
}

// pairCommand returns a command line for a pair, quoted for a shell.
func pairCommand(p *witnessv1.Pair, verb string, args ...string) string {
	words := append([]string{"witnessctl", "pair", verb, p.GetName()}, args...)
	for i, word := range words {
		words[i] = proc.ShellQuote(word)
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
		s.Command = AsRoot(s.Command)
	}
	return s
}

// bringBackStep is for an unreachable host. Its command is harmless if the agent runs and only the network has failed.
func bringBackStep(p *witnessv1.Pair, host, effect string) NextStep {
	if w := findDiskFault(HostWarnings(findHost(p, host))); w != nil { // Its agent may be waiting for that disk.
		return NextStep{Text: "check the disks of " + host + ", then its power, network and agent; its last report said: " +
			w.GetText()}
	}
	s := agentStep(p, host, "status", "bring "+host+" back (power, network, agent)"+effect)
	if !mayRunWindows(p) {
		start := ServiceStep(s.Text, host, "witness-agent", StartService)
		if start.Command == "" {
			return start
		}
		s.Command = start.Command + "; " + s.Command
	}
	return s
}

// wordAdvice returns the steps on which writes or automatic failover depend, and the others.
func wordAdvice(p *witnessv1.Pair) (urgent, routine []NextStep) {
	for _, s := range p.GetAdvice().GetSteps() {
		if s.GetRoutine() {
			routine = append(routine, wordStep(p, s))
			continue
		}
		urgent = append(urgent, wordStep(p, s))
		switch protocol.AdviceCode(s.GetCode()) {
		case protocol.AdviseAwaitCatchUp:
			urgent = append(urgent, stalledCatchUpSteps(p)...)
		case protocol.AdvisePromote:
			if len(Options(p)) == 0 { // otherwise a comparison of all copies precedes it
				urgent = slices.Insert(urgent, len(urgent)-1, dryRunStep(p, s.GetHost(), "before you give up any data"))
			}
		default:
		}
	}
	if len(Options(p)) > 0 {
		urgent = insertComparison(p, urgent)
	}
	return urgent, routine
}

func wordStep(p *witnessv1.Pair, s *witnessv1.AdviceStep) NextStep {
	var step NextStep
	switch protocol.AdviceKind(s.GetKind()) {
	case protocol.AdviceWait:
		return waitStep(p, describeWait(p, s))
	case protocol.AdviceBringBack:
		step = wordBringBack(p, s)
	case protocol.AdviceFix:
		step = wordFix(p, s)
	case protocol.AdviceRequest:
		step = wordRequest(p, s)
	}
	if step.Text == "" {
		step.Text = fmt.Sprintf("upgrade witnessctl, which does not know the step that the witness advises (%s)",
			strings.TrimSpace(s.GetCode()+" "+s.GetHost()))
	}
	// The command of a last resort is its dry run, which states the loss and prints the command that accepts it.
	step.Loses = !s.GetLossless() && protocol.AdviceCode(s.GetCode()) != protocol.AdviseConsiderPromotion
	return step
}

// describeWait mentions a possible loss only in its text, because the operator does not choose that loss.
func describeWait(p *witnessv1.Pair, s *witnessv1.AdviceStep) string {
	host := s.GetHost()
	text := "wait, which needs no action"
	switch protocol.AdviceCode(s.GetCode()) {
	case protocol.AdviseAwaitReports:
		text = "wait a few seconds for the hosts to report"
	case protocol.AdviseAwaitBreakGlass:
		text = "wait until the witness has recorded the break glass, and start no host meanwhile"
	case protocol.AdviseAwaitProcedure:
		return "wait for it to finish"
	case protocol.AdviseAwaitDrill:
		text = fmt.Sprintf("wait: %s returns by itself %v after the drill has pulled its plug", host, plugSilence(p))
		if s.GetOther() != "" {
			text += "; bring " + s.GetOther() + " back, which the drill has not stopped"
		}
	case protocol.AdviseAwaitFailover:
		text = "wait: " + host + " takes over automatically"
	case protocol.AdviseAwaitFailoverAttempt:
		text = "wait: " + host + " tries to take over, despite a failed check"
	case protocol.AdviseAwaitSiteFailover:
		text = fmt.Sprintf("wait: %s takes over automatically about %v after its last contact with %s", host, siteLimit(p),
			p.GetPrimary())
	case protocol.AdviseAwaitRecovery:
		text = "wait: " + host + " recovers, or " + s.GetOther() + " takes over automatically"
	case protocol.AdviseAwaitStart:
		text = "wait until " + host + " has started"
	case protocol.AdviseAwaitCatchUp:
		text = "wait until " + host + " has caught up, which needs no action"
	default:
	}
	if !s.GetLossless() {
		text += "; the new primary may lack commits"
	}
	return text
}

func wordBringBack(p *witnessv1.Pair, s *witnessv1.AdviceStep) NextStep {
	host := s.GetHost()
	effect := ""
	switch protocol.AdviceCode(s.GetCode()) {
	case protocol.AdviseBringBackDisks:
		if hasIncompleteBinlog(p, host) {
			return NextStep{Text: "if a disk of " + host + " was restored, bring back the one from before, which loses nothing"}
		}
		return NextStep{Text: "bring " + host + " back with the disks from before the revert, which loses nothing"}
	case protocol.AdviseBringBackCopy:
		return NextStep{Text: "start " + host + " and its agent: it may have the commits"}
	case protocol.AdviseBringBackHost:
		if remedy := findHost(p, host).GetArrival().GetDo(); remedy != "" { // it has never reported
			return agentStep(p, host, "doctor", remedy)
		}
		if p.GetStage() == witnessv1.Stage_STAGE_RESTORED {
			effect = "; if its disks were reverted, read docs/on-call/restore-witness.md first"
		}
	case protocol.AdviseBringBackPrimary:
		effect = ": writes then resume, and nothing on its disk is lost"
		if p.GetPolicy().GetStrict() { // its commits also need a mirror
			effect = ", which loses nothing on its disk"
		}
	case protocol.AdviseBringBackSynchronous:
		effect = ": it was synchronous, so it can take over"
	case protocol.AdviseBringBackLagging:
		effect = "; it may lack commits, and will not take over by itself"
	case protocol.AdviseBringBackStandby:
		effect = ": it then catches up by itself"
	default:
	}
	return bringBackStep(p, host, effect)
}

func wordFix(p *witnessv1.Pair, s *witnessv1.AdviceStep) NextStep {
	host := s.GetHost()
	other := s.GetOther()
	e := findHost(p, host).GetReport().GetEngine()
	doctor := func(text string) NextStep { return agentStep(p, host, "doctor", text) }
	switch protocol.AdviceCode(s.GetCode()) {
	case protocol.AdviseIsolateWriter:
		return agentStep(p, host, "status", "cut clients off from "+host+
			" now, and keep its data, which may hold the only copy of some commits; then see why it accepts writes")
	case protocol.AdviseCheckWitness:
		return NextStep{Command: "witnessctl status",
			Text: "leave the databases alone; check that these nodes are the current witness, and follow " +
				"docs/guides/recovery.md, An agent is ahead of the witness"}
	case protocol.AdviseCheckAdoption:
		return NextStep{Command: pairCommand(p, "explain"),
			Text: "if this lasts, do what the failed checks say; see docs/on-call/restore-witness.md"}
	case protocol.AdviseCheckDisk:
		return NextStep{Text: "check the data disk of " + host + ", which shows no database: it may have the commits"}
	case protocol.AdviseCheckCopies:
		return NextStep{Text: "keeping either " + p.GetPrimary() + " or " + host + " gives up commits; read " +
			"docs/operations.md, Both hosts have commits of their own"}
	case protocol.AdviseCheckPromotion:
		return NextStep{Command: pairCommand(p, "failover", "--to", host, "--dry-run"),
			Text: "only if that is impossible, see why " + host + " cannot be promoted; this dry run changes nothing"}
	case protocol.AdviseFixConnection:
		return doctor(fmt.Sprintf("repair the connection from %s to the witness, and force nothing: %s still reaches it",
			host, other))
	case protocol.AdviseFixDatabase:
		return doctor("fix what stops the database on " + host + ", which loses nothing; to check the host")
	case protocol.AdviseFixStart, protocol.AdviseFixStartAlone:
		return doctor(describeRefusedStart(p, s))
	case protocol.AdviseFixPromotion:
		return doctor("fix what keeps " + host + " from being promoted")
	case protocol.AdviseFixBetterMirror:
		return doctor(fmt.Sprintf("%s reports more data than %s, so accept no loss on %[2]s; "+
			"fix what keeps %[1]s from being promoted: %[3]s", host, other, e.GetNotPromotable()))
	case protocol.AdviseFixBestCopy:
		return fixBestCopyStep(p, host)
	case protocol.AdviseFixReclone:
		return NextStep{Text: "to keep the data of " + p.GetPrimary() + ", first remove what keeps " + host +
			" from being recloned; the refusal of witnessctl pair reclone names it"}
	case protocol.AdviseFixError:
		if e.GetStep() != "" {
			return doctor(host + " is retrying; if its error returns, fix the cause")
		}
		return fixErrorStep(p, host)
	case protocol.AdviseFixReplication:
		return doctor("find out why " + host + " is not replicating")
	case protocol.AdviseFixKnownLoss:
		return fixKnownLossStep(p, host)
	case protocol.AdviseRemoveDuplicate:
		return NextStep{Command: "witnessctl host list",
			Text: "shut down the copy of " + host + ", or give it a name and a certificate of its own; to check"}
	case protocol.AdviseRepairDisk:
		if w := findDiskFault(HostWarnings(findHost(p, host))); w != nil {
			return NextStep{Text: "repair or replace the sick disk of " + host + ": " + w.GetText()}
		}
		return doctor("repair or replace the sick disk of " + host)
	case protocol.AdviseDrainSickMirror:
		return NextStep{Text: "until then, let commits go on without " + host + ", and so without automatic failover",
			Command: "witnessctl host drain " + proc.ShellQuote(host)}
	case protocol.AdviseEndDrain:
		return NextStep{Text: "once the work on " + host + " is finished and it is up, end its drain",
			Command: "witnessctl host undrain " + proc.ShellQuote(host)}
	default:
		return NextStep{}
	}
}

func fixBestCopyStep(p *witnessv1.Pair, host string) NextStep {
	if isDelayed(FindReplica(p, host)) {
		return NextStep{Text: "back up the data of " + host + ": it is the best copy, but a delayed replica cannot " +
			"be promoted"}
	}
	return NextStep{Text: "make " + host + ", the best copy, promotable and then promote it; it " +
		cmp.Or(promotionObstacle(p, findCopy(p, host)), "would be refused now")}
}

func describeRefusedStart(p *witnessv1.Pair, s *witnessv1.AdviceStep) string {
	host := s.GetHost()
	other := s.GetOther()
	text := "fix what keeps " + host + " from starting: " + findHost(p, host).GetReport().GetEngine().GetNotPromotable()
	if protocol.AdviceCode(s.GetCode()) == protocol.AdviseFixStartAlone {
		text = p.GetMirror() + " cannot take over, so " + text
	}
	switch {
	case s.GetOtherHasMore():
		text += fmt.Sprintf("; but %s reports more data, so accept no loss on %s", other, host)
	case other != "":
		text += fmt.Sprintf("; but if %s has lost data, %s may have more", host, other)
	}
	return text
}

func fixErrorStep(p *witnessv1.Pair, host string) NextStep {
	return agentStep(p, host, "doctor", "fix the error that "+host+" reports, and its agent retries; to check the fix")
}

// stalledCatchUpSteps returns the remedy of a warning that may explain why the mirror does not catch up, or nil.
func stalledCatchUpSteps(p *witnessv1.Pair) []NextStep {
	w := leadingWarning(p)
	if w == nil || w.GetSeverity() == witnessv1.Severity_SEVERITY_NOTICE {
		return nil
	}
	fix := warningStep(w)
	fix.Text = "if it makes no progress: " + w.GetHost() + ": " + w.GetText() + "; " + fix.Text
	return []NextStep{fix}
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

// warningStep returns a warning's own remedy, which has no command unless one carries it out.
func warningStep(w *witnessv1.Warning) NextStep {
	return NextStep{Text: cmp.Or(w.GetRemedy(), "fix that"), Command: w.GetCommand(), Host: w.GetCommandHost()}
}
