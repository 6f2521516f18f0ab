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

func wordRequest(p *witnessv1.Pair, s *witnessv1.AdviceStep) NextStep {
	host := s.GetHost()
	switch protocol.AdviceCode(s.GetCode()) {
	case protocol.AdviseResume:
		return NextStep{Command: pairCommand(p, "resume"), Text: "once " + cmp.Or(p.GetPause().GetBy(), "its owner") +
			" confirms that the work is finished, turn automatic failover on"}
	case protocol.AdviseContinueUpgrade:
		return NextStep{Text: "finish the upgrade", Command: pairCommand(p, "upgrade", "--continue")}
	case protocol.AdviseRollBackUpgrade:
		return NextStep{Text: "return to the old version", Command: pairCommand(p, "upgrade", "--rollback")}
	case protocol.AdviseReplaceMirror:
		text := "make " + host + " the mirror now"
		if isRemote(p, FindReplica(p, host)) {
			text += ", so that commits cross sites"
		}
		return NextStep{Text: text, Command: pairCommand(p, "replace-mirror", "--host", host)}
	case protocol.AdviseEndStrict:
		return NextStep{Command: pairCommand(p, "set", "--strict=false"),
			Text: "commit without a synchronous standby, so that new commits may exist only on " + p.GetPrimary() +
				" (set --strict again later)"}
	case protocol.AdviseLeaveSickPrimary:
		return NextStep{Command: pairCommand(p, "switchover"),
			Text: "move the primary to " + s.GetOther() + "; then repair the disk of " + host}
	case protocol.AdviseEnableLeaveSick:
		return NextStep{Command: pairCommand(p, "set", "--leave-sick"),
			Text: "let the witness leave a sick primary by itself, now and in future"}
	case protocol.AdviseAddHost:
		return NextStep{Command: "witnessctl replica add " + proc.ShellQuote(p.GetName()) + " --host " +
			proc.ShellQuote(host+"="+s.GetInstance()),
			Text: host + " reports newer data; if it did join this pair after the backup, add it"}
	case protocol.AdviseAdoptWithoutFile:
		return NextStep{Command: pairCommand(p, "adopt", "--host", host), Text: "only if the epoch file of " + host +
			" is lost for good, continue without that file; keep its agent running, so that its data is compared"}
	case protocol.AdviseAdoptWithoutHost:
		return NextStep{Text: "only if " + host + " is gone for good and stays off, continue without it",
			Command: pairCommand(p, "adopt", "--host", host)}
	case protocol.AdviseConsiderPromotion:
		if PrimaryUnreachable(p) {
			return dryRunStep(p, host, "only if that is impossible")
		}
		return dryRunStep(p, host, "only if "+p.GetPrimary()+" cannot be repaired")
	case protocol.AdvisePromote:
		return promotionStep(p, s, describePromotion(p, host))
	case protocol.AdviseKeepOlderPrimary:
		if s.GetOther() != "" {
			return promotionStep(p, s, "keep "+host+", which probably has the most rows, unless its data directory was "+
				"restored or "+s.GetOther()+" was in sync; the standbys are then cloned")
		}
		return promotionStep(p, s, "keep the older data of "+host+", as after an intended restore")
	case protocol.AdviseRecloneKeeper:
		return NextStep{Text: describeKeptCopy(p, p.GetPrimary(), host, host+" saves its whole data directory"),
			Command: pairCommand(p, "reclone", "--host", host)}
	case protocol.AdvisePromoteKeeper:
		return promotionStep(p, s, describeKeptCopy(p, host, p.GetPrimary(), howPrimarySaves(p)))
	default:
		return NextStep{}
	}
}

// promotionStep leaves --host-off out of its command, so that nobody confirms a power-off by pasting a line.
func promotionStep(p *witnessv1.Pair, s *witnessv1.AdviceStep, text string) NextStep {
	if off := s.GetHostsOff(); len(off) > 0 {
		text += "; first switch off " + strings.Join(off, " and ") + ", and confirm that with --host-off"
	}
	return NextStep{Text: text, Command: forceCommand(p, s.GetHost())}
}

func describePromotion(p *witnessv1.Pair, host string) string {
	text := "promote " + host + ", the best standby, and give up whatever it lacks"
	if m := findCopy(p, p.GetMirror()); m.GetHost() != host && hasUnknownEnd(p, m) && m.GetUncertain() != "" {
		text += "; " + m.GetHost() + " cannot tell where its data ends and may have more: if that lasts, first " +
			"back up its data directory while its database is stopped"
	}
	return joinClauses(text, betterChoice(p, host, findCopy(p, host).GetBehind()))
}

// describeKeptCopy words the choice of one of two diverged copies.
func describeKeptCopy(p *witnessv1.Pair, kept, other, saved string) string {
	return fmt.Sprintf("keep the data of %s, and give up %s; %s", kept, commitsGivenUp(p, kept, other), saved)
}

// insertComparison puts a dry run before the first step that gives up commits.
func insertComparison(p *witnessv1.Pair, steps []NextStep) []NextStep {
	at := slices.IndexFunc(steps, func(s NextStep) bool { return s.Loses })
	if at < 0 {
		at = len(steps)
	}
	return slices.Insert(steps, at, NextStep{Command: pairCommand(p, "failover", "--dry-run"),
		Text: "compare the copies, to decide which data to keep; this dry run changes nothing"})
}

// dryRunStep previews the promotion of the best standby, and names the copy with the most data.
func dryRunStep(p *witnessv1.Pair, best, when string) NextStep {
	text := when + ", see what promoting " + best + " would lose; this dry run changes nothing"
	c := findCopy(p, best)
	switch rival := cmp.Or(c.GetUncertain(), FindUnknownEnd(p, best)); {
	case c == nil:
	case c.GetBehind() != "":
		text += "; " + c.GetBehind() + " has more data, but cannot be promoted now"
	case rival != "":
		text += "; " + rival + " may have more data"
	case len(p.GetReplicas()) > 0:
		text += "; of the reachable standbys, " + best + " has the most data"
	}
	return NextStep{Text: text, Command: pairCommand(p, "failover", "--to", best, "--dry-run")}
}
