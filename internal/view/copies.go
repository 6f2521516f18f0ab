package view

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// findCopy returns a host's entry in the witness's ranking, or nil. The screens never compare copies themselves.
func findCopy(p *witnessv1.Pair, host string) *witnessv1.CopyState {
	for _, c := range p.GetCopies() {
		if c.GetHost() == host {
			return c
		}
	}
	return nil
}

// bestStandby returns the standby that the witness ranks highest among those that it could promote, or "".
func bestStandby(p *witnessv1.Pair) string {
	for _, c := range p.GetCopies() {
		if c.GetPromotable() {
			return c.GetHost()
		}
	}
	return ""
}

// FindUnknownEnd returns a reachable copy, other than host, that may have more because it cannot tell where its data
// ends, or "". The ranking compares only the positions that copies report.
func FindUnknownEnd(p *witnessv1.Pair, host string) string {
	if findCopy(p, host).GetComplete() {
		return ""
	}
	for _, c := range p.GetCopies() {
		if c.GetHost() != host && hasUnknownEnd(p, c) {
			return c.GetHost()
		}
	}
	return ""
}

func hasUnknownEnd(p *witnessv1.Pair, c *witnessv1.CopyState) bool {
	return c != nil && findHost(p, c.GetHost()).GetFresh() && !c.GetExact() && c.GetBehind() == ""
}

// Copies shows what each copy lacks, the best first. It returns "" if the witness has sent no ranking.
func (v View) Copies(p *witnessv1.Pair) string {
	if len(p.GetCopies()) == 0 {
		return ""
	}
	var rows factList
	for _, c := range p.GetCopies() {
		role := "replica"
		switch c.GetHost() {
		case p.GetPrimary():
			role = "primary"
		case p.GetMirror():
			role = "mirror"
		}
		cell := copyContent(p, c)
		cell.Text = joinClauses(cell.Text, lastReplication(p, c), promotionObstacle(p, c))
		rows.addCell(c.GetHost()+" ("+role+")", cell)
	}
	if len(findKeepers(p)) > 0 {
		return "copies, of which none is known to have every acknowledged commit:\n" + v.renderFacts(rows)
	}
	if hasIncompleteBinlog(p, p.GetPrimary()) {
		return "copies by their GTIDs, which may not show all rows of " + p.GetPrimary() + ":\n" + v.renderFacts(rows)
	}
	return "copies, the best first:\n" + v.renderFacts(rows)
}

func copyContent(p *witnessv1.Pair, c *witnessv1.CopyState) table.Cell {
	text := "no other reachable copy is known to have more"
	style := table.Plain
	switch h := findHost(p, c.GetHost()); {
	case !h.GetFresh():
		text = "unknown: " + overdueText(h, c.GetHost())
		style = table.Warn
	case c.GetComplete() && h.GetReport().GetEngine().GetLossBound().AsDuration() == 0:
		text = "has every acknowledged commit"
	case c.GetComplete():
		text = "is synchronous, but its engine may have acknowledged the last commits without it"
	case c.GetHost() == p.GetPrimary() && prefersPrimary(p):
		text = "probably has the most rows, unless its data directory was restored or the mirror was in sync"
	case c.GetBehind() != "":
		text = "lacks " + missingCommits(p, c) + " that " + c.GetBehind() + " has"
		style = table.Bad
	case c.GetDiverged() != "":
		text = "has diverged, and lacks " + missingCommits(p, c) + " that " + c.GetDiverged() + " has"
		style = table.Warn
	case c.GetReceiving():
		text = "is still replicating"
	case c.GetHost() == p.GetPrimary() && Serves(p):
		text = "accepts writes"
	case c.GetUncertain() != "" && !c.GetExact():
		text = "unknown: it does not report where its data ends, so " + c.GetUncertain() + " may have more"
		style = table.Warn
	case c.GetUncertain() != "":
		text = "unknown whether " + c.GetUncertain() + " has more"
		style = table.Warn
	case h.GetReport().GetLacksMark():
		text = "lacks acknowledged commits"
		style = table.Bad
	}
	return table.Cell{Text: text, Style: style}
}

func missingCommits(p *witnessv1.Pair, c *witnessv1.CopyState) string {
	if c.GetLacks() == 0 {
		return "commits"
	}
	return "commits (" + formatSize(p, c.GetLacks()) + ")"
}

// lastReplication dates a standby's data, which is often all that is known of the loss.
func lastReplication(p *witnessv1.Pair, c *witnessv1.CopyState) (text string) {
	if c.GetHost() == p.GetPrimary() || c.GetComplete() || c.GetReceiving() {
		return ""
	}
	if c.GetReplicatedAgo() != nil {
		text = " " + Duration(c.GetReplicatedAgo().AsDuration()) + " ago"
	}
	if followed := findHost(p, c.GetHost()).GetReport().GetFollowed(); followed > 0 && followed < p.GetEpoch() {
		text += fmt.Sprintf(" in epoch %d", followed)
	}
	if text == "" {
		return ""
	}
	return "last replicated" + text
}

func promotionObstacle(p *witnessv1.Pair, c *witnessv1.CopyState) string {
	h := findHost(p, c.GetHost())
	switch why := h.GetReport().GetEngine().GetNotPromotable(); {
	case c.GetPromotable() || !h.GetFresh() || c.GetHost() == p.GetPrimary():
		return ""
	case isDelayed(FindReplica(p, c.GetHost())):
		return "cannot be promoted while it is delayed"
	case why != "":
		return "cannot be promoted: " + why
	}
	return "cannot be promoted"
}

// betterChoice says what a better copy has beyond the target, or returns "". Of a standby that keeps commits and a copy
// of the older primary's data, neither is better.
func betterChoice(p *witnessv1.Pair, target, better string) string {
	keepers := findKeepers(p)
	if better == "" || slices.Contains(keepers, better) != slices.Contains(keepers, target) {
		return ""
	}
	text := fmt.Sprintf("%s has %s that %s lacks", better, missingCommits(p, findCopy(p, target)), target)
	if c := findCopy(p, better); c == nil || c.GetPromotable() {
		text += ": consider --to " + better
	}
	return text
}

// forceCommand returns the command that promotes a host by force; an empty target omits --to.
func forceCommand(p *witnessv1.Pair, target string) string {
	args := []string{"--force", "--epoch", strconv.FormatUint(p.GetEpoch(), 10), "--accept-loss"}
	if target != "" {
		args = slices.Insert(args, 0, "--to", target)
	}
	return pairCommand(p, "failover", args...)
}

// hostReachingPrimary returns a host that reaches the primary's agent, or "".
func hostReachingPrimary(p *witnessv1.Pair) string {
	for _, h := range AllHosts(p) {
		if h.GetHost() != p.GetPrimary() && h.GetFresh() && h.GetReport().GetHearsPartner() {
			return h.GetHost()
		}
	}
	return ""
}
