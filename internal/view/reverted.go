package view

import (
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Option is one way out of a state that needs an operator's decision.
type Option struct {
	Text    string
	Command string // empty if witnessctl has no part in it
}

// isOlder reports whether a host lacks acknowledged commits that its role requires. Any standby but the mirror of an
// armed pair may lag.
func isOlder(p *witnessv1.Pair, name string) bool {
	h := findHost(p, name)
	return h.GetFresh() && h.GetReport().GetLacksMark() && h.GetReport().GetEpoch() == p.GetEpoch() &&
		(name == p.GetPrimary() || (name == p.GetMirror() && p.GetRight() == witnessv1.Right_RIGHT_LEASED))
}

// hasIncompleteBinlog reports whether a host's tables may have commits that its position does not show.
func hasIncompleteBinlog(p *witnessv1.Pair, name string) bool {
	return slices.ContainsFunc(HostWarnings(findHost(p, name)), func(w *witnessv1.Warning) bool {
		return w.GetCode() == "binlog_incomplete"
	})
}

// prefersPrimary reports whether the witness advises keeping an older primary, although no position shows its lead.
func prefersPrimary(p *witnessv1.Pair) bool {
	return slices.ContainsFunc(p.GetAdvice().GetSteps(), func(s *witnessv1.AdviceStep) bool {
		return protocol.AdviceCode(s.GetCode()) == protocol.AdviseKeepOlderPrimary && s.GetOther() != ""
	})
}

// findKeepers returns the standbys that refuse to rejoin an older primary, the best first.
func findKeepers(p *witnessv1.Pair) (hosts []string) {
	for _, c := range p.GetCopies() {
		if h := findHost(p, c.GetHost()); h.GetFresh() && h.GetReport().GetKeepsCommits() {
			hosts = append(hosts, c.GetHost())
		}
	}
	return hosts
}

// olderState returns the state of a pair in which a host's data went back in time, and whether p is such a pair.
func olderState(p *witnessv1.Pair) (State, bool) {
	primary := p.GetPrimary()
	cause := olderCause(p)
	if cause == "" || runningProcedure(p).GetStopsPrimary() {
		return State{}, false
	}
	s := State{Word: "no primary serving", Level: Outage}
	clients := "; clients cannot write"
	switch {
	case Serves(p):
		s = State{Word: "at risk", Level: Problem}
		clients = "; clients write to " + primary
	case !findHost(p, primary).GetFresh():
		s.Word = "primary unreachable"
	}
	if hostReachingPrimary(p) != "" && !findHost(p, primary).GetFresh() {
		clients = "; clients may still write to " + primary
	}
	if len(findKeepers(p)) > 0 && Serves(p) {
		clients += " and do not see those commits"
	}
	s.Note = cause + clients
	return s, true
}

// olderCause names the host whose data went back in time, or returns "".
func olderCause(p *witnessv1.Pair) string {
	const older = " is older than the pair: it lacks acknowledged commits, as after the restore of a disk or snapshot"
	primary := p.GetPrimary()
	mirror := p.GetMirror()
	switch keepers := findKeepers(p); {
	case len(keepers) > 0:
		return primary + older + "; " + keepers[0] + " has them and does not rejoin"
	case isOlder(p, primary) && hasIncompleteBinlog(p, primary):
		return primary + " is older than the pair: its binlog is corrupt or was restored, but its tables may have the commits"
	case isOlder(p, primary):
		return primary + older
	case isOlder(p, mirror):
		return mirror + older + ", and is not promoted automatically"
	}
	return ""
}

// Options lists the operator's choices while a host is older than the pair; none if the pair recovers by itself.
func Options(p *witnessv1.Pair) (options []Option) {
	steps := p.GetAdvice().GetSteps()
	offersChoice := func(s *witnessv1.AdviceStep) bool {
		codes := []protocol.AdviceCode{protocol.AdviseBringBackDisks, protocol.AdviseRecloneKeeper,
			protocol.AdviseFixReclone, protocol.AdviseCheckCopies}
		return slices.Contains(codes, protocol.AdviceCode(s.GetCode()))
	}
	if !slices.ContainsFunc(steps, offersChoice) {
		return nil
	}
	for _, s := range steps {
		step := wordStep(p, s)
		options = append(options, Option{Text: step.Text, Command: step.Command})
	}
	return options
}

// commitsGivenUp names what is lost of one diverged copy if the other is kept.
func commitsGivenUp(p *witnessv1.Pair, kept, other string) string {
	size := "amount unknown"
	switch c := findCopy(p, kept); {
	case c.GetLacks() > 0 && (c.GetBehind() == other || c.GetDiverged() == other):
		size = formatSize(p, c.GetLacks())
	case c.GetUnreplicated() > 0 && other == p.GetPrimary():
		size = formatSize(p, c.GetUnreplicated())
	}
	if other == p.GetPrimary() {
		return fmt.Sprintf("what %s has committed since the two diverged (%s so far)", other, size)
	}
	return fmt.Sprintf("the commits on %s from before the revert (%s)", other, size)
}

// howPrimarySaves tells what remains of the primary's own commits after it has rejoined.
func howPrimarySaves(p *witnessv1.Pair) string {
	if primaryEngine(p) == enginePostgres {
		return "a rewind saves only WAL, so first stop the clients and dump the new rows of " + p.GetPrimary()
	}
	return p.GetPrimary() + " saves those transactions beside its data directory when it rejoins"
}

// renderCopies compares the copies if an operator may have to choose one.
func (v View) renderCopies(p *witnessv1.Pair) string {
	lost := PrimaryUnreachable(p) && !failsOver(p) && hostReachingPrimary(p) == "" && bestStandby(p) != ""
	if text := v.Copies(p); text != "" && (lost || len(Options(p)) > 0) {
		return text + "\n"
	}
	return ""
}

// renderChoices puts each command on a line of its own, so that it can be copied.
func (v View) renderChoices(p *witnessv1.Pair) (text string) {
	for _, o := range Options(p) {
		if o.Command == "" {
			text += v.renderParagraph("- "+o.Text, "  ", table.Plain)
		} else {
			text += v.renderParagraph("- "+o.Text+":", "  ", table.Plain) + commandLine(o.Command)
		}
	}
	if text == "" {
		return ""
	}
	return "choices:\n" + text
}
