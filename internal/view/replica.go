package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// FindReplica returns the replica on a host, or nil.
func FindReplica(p *witnessv1.Pair, host string) *witnessv1.ReplicaState {
	for _, c := range p.GetReplicas() {
		if ReplicaHost(c) == host {
			return c
		}
	}
	return nil
}

// ReplicaHost returns the name of a replica's host, also in a stale response.
func ReplicaHost(c *witnessv1.ReplicaState) string { return c.GetReplica().GetMember().GetHost() }

// AllMembers returns the records of primary and mirror, and then those of the replicas.
func AllMembers(p *witnessv1.Pair) []*witnessv1.Member {
	list := slices.Clip(p.GetMembers())
	for _, c := range p.GetReplicas() {
		list = append(list, c.GetReplica().GetMember())
	}
	return list
}

// AllHosts is like [AllMembers] for the hosts' reports. It is empty for a stale response.
func AllHosts(p *witnessv1.Pair) []*witnessv1.HostState {
	list := slices.Clip(p.GetHosts())
	for _, c := range p.GetReplicas() {
		if c.GetHost() != nil {
			list = append(list, c.GetHost())
		}
	}
	return list
}

// Role names a host's recorded role.
func Role(p *witnessv1.Pair, host string) string {
	switch c := FindReplica(p, host); {
	case host == p.GetPrimary():
		return "primary"
	case c == nil:
		return "mirror"
	case host == p.GetSiteStandby():
		return "site standby"
	case isSpare(c):
		return "spare"
	case isDelayed(c):
		return "delayed " + formatSetting(c.GetReplica().GetDelay())
	default:
		return "read replica"
	}
}

func isSpare(c *witnessv1.ReplicaState) bool   { return c.GetReplica().GetSpare() }
func isDelayed(c *witnessv1.ReplicaState) bool { return c.GetReplica().GetDelay().AsDuration() > 0 }

// isReplicating reports whether a fresh report shows that a host replicates.
func isReplicating(h *witnessv1.HostState) bool {
	return h.GetFresh() && h.GetReport().GetEngine().GetFollowing()
}

// CaughtUp reports whether a replica replicates and, unless it is delayed, could become the mirror. A spare that
// has become the mirror only has to replicate.
func CaughtUp(p *witnessv1.Pair, host string) bool {
	if host == p.GetMirror() {
		return isReplicating(findHost(p, host))
	}
	c := FindReplica(p, host)
	return c.GetReplicating() && (c.GetUsable() || isDelayed(c))
}

// siteOf returns the name of a host's site, or "".
func siteOf(p *witnessv1.Pair, host string) string { return protocol.SiteOf(findMember(p, host)) }

// replicaStatus returns a replica's state, and the details unless it is healthy. It never uses an overdue report.
func replicaStatus(p *witnessv1.Pair, c *witnessv1.ReplicaState) (state table.Cell, detail string) {
	h := c.GetHost()
	e := h.GetReport().GetEngine()
	switch {
	case p.GetAsOf().GetStale():
		return table.Cell{Text: "unknown", Style: table.Warn}, ""
	case !h.GetHeard() && isRecent(p.GetChanged(), p.GetAsOf()) && c.GetReplica().GetMember().GetServiceAddress() == "":
		return table.Cell{Text: "joining", Style: table.Warn}, "waiting for its agent"
	case !h.GetFresh():
		return table.Cell{Text: "unreachable", Style: table.Bad}, notReportedFor(h.GetHeard(), h.GetAge().AsDuration())
	case isStarting(h):
		return table.Cell{Text: "unknown", Style: table.Warn}, startingText
	case h.GetReport().GetServing():
		state = table.Cell{Text: "accepting writes", Style: table.Bad}
	case c.GetReplicating() && !CaughtUp(p, ReplicaHost(c)):
		state = table.Cell{Text: "replicating", Style: table.Warn}
		detail = c.GetBlocked().GetDetail()
	case c.GetReplicating():
		state = table.Cell{Text: "replicating"}
	case e.GetStep() != "" && findHost(p, p.GetPrimary()).GetFresh(): // without a primary it only retries
		state = table.Cell{Text: "joining", Style: table.Warn}
		detail = e.GetStep()
	case !e.GetRunning():
		state = table.Cell{Text: "not running", Style: table.Bad}
	default:
		state = table.Cell{Text: "not replicating", Style: table.Bad}
	}
	if text := Complaint(h); text != "" {
		detail = joinClauses(detail, "error: "+text)
	}
	return state, joinClauses(detail, findSickness(h).GetText())
}

// replicaLag formats what a replica has yet to apply, and the age of the data that its readers see.
func replicaLag(p *witnessv1.Pair, c *witnessv1.ReplicaState) (size, age string) {
	size = "?"
	age = "?"
	if !c.GetHost().GetFresh() {
		return size, age
	}
	if c.Behind != nil {
		size = formatSize(p, c.GetBehind())
	}
	if c.GetLag() != nil {
		age = Duration(c.GetLag().AsDuration())
	}
	return size, age
}

// ReplicaLine describes a replica in one line, or the pair if the host is not one of its replicas.
func ReplicaLine(p *witnessv1.Pair, host string) string {
	c := FindReplica(p, host)
	if c == nil {
		return Line(p)
	}
	state, detail := replicaStatus(p, c)
	text := fmt.Sprintf("%s: %s (%s) is %s", p.GetName(), host, Role(p, host), state.Text)
	if size, age := replicaLag(p, c); c.GetReplicating() {
		text += ", lag " + size + ", " + age
	}
	if CommitsWait(p) {
		detail = joinClauses(detail, waitingText)
	}
	return table.Clean(joinClauses(text, detail))
}

// replicaTrouble describes the first problem of a pair's site failover or replicas, or returns "".
func replicaTrouble(p *witnessv1.Pair) string {
	if siteLimit(p) > 0 && !p.GetSiteFailoverReady() {
		return "no site failover: " + blockedText(p.GetSiteFailoverBlocked())
	}
	for _, c := range p.GetReplicas() {
		if state, detail := replicaStatus(p, c); state.Style != table.Plain || detail != "" {
			return "replica " + ReplicaHost(c) + ": " + cmp.Or(detail, state.Text)
		}
		if w := firstConcern(HostWarnings(c.GetHost())); w != nil {
			return "replica " + ReplicaHost(c) + ": " + w.GetText()
		}
	}
	return ""
}

// replicaChangeKey is the part of [ChangeKey] for replicas.
func replicaChangeKey(p *witnessv1.Pair) string {
	keys := []string{p.GetSiteStandby()}
	for _, c := range p.GetReplicas() {
		state, _ := replicaStatus(p, c)
		r := c.GetHost().GetReport()
		progress := progressKey(r.GetEngine().GetStep())
		keys = append(keys, fmt.Sprint(ReplicaHost(c), state, progress, r.GetComplaint() != ""))
	}
	return strings.Join(keys, " ")
}

// replicaCount shows how many of a pair's replicas replicate, as in 2/3.
func replicaCount(p *witnessv1.Pair) table.Cell {
	total := len(p.GetReplicas())
	replicating := 0
	for _, c := range p.GetReplicas() {
		if c.GetReplicating() {
			replicating++
		}
	}
	cell := table.Cell{Text: fmt.Sprintf("%d/%d", replicating, total)}
	switch {
	case total == 0:
		cell.Text = "-"
	case p.GetAsOf().GetStale():
		cell.Text = fmt.Sprintf("?/%d", total)
	case replicating < total:
		cell.Style = table.Warn
	}
	return cell
}

// Replicas has a row for each replica of a pair.
func Replicas(p *witnessv1.Pair) table.Table {
	t := table.Table{Columns: replicaColumns()}
	for _, c := range p.GetReplicas() {
		host := ReplicaHost(c)
		state, note := replicaStatus(p, c)
		if codes := warningCodes(p, c.GetHost()).Text; codes != "" && c.GetHost().GetFresh() {
			note = joinClauses(note, "warning: "+codes)
		}
		size, age := replicaLag(p, c)
		t.Rows = append(t.Rows, []table.Cell{
			{Text: host}, {Text: cmp.Or(siteOf(p, host), "-")}, {Text: Role(p, host)}, state, {Text: size}, {Text: age},
			{Text: note},
		})
	}
	return t
}

func replicaColumns() []table.Column {
	return []table.Column{
		{Title: "REPLICA", Min: 8, Good: maxNameWidth}, {Title: "SITE", Drop: 1}, {Title: "ROLE"}, {Title: "STATE"},
		{Title: "BEHIND", Right: true}, {Title: "LAG", Right: true}, {Title: "NOTE", Min: 16, Good: 30},
	}
}

// renderReplicas renders Replicas with an indent and an empty line after it, or returns "" if there are none.
func (v View) renderReplicas(p *witnessv1.Pair) string {
	t := Replicas(p)
	if len(t.Rows) == 0 {
		return ""
	}
	t.Columns = slices.Insert(t.Columns, 0, table.Column{})
	for i, row := range t.Rows {
		t.Rows[i] = slices.Insert(row, 0, table.Cell{})
	}
	return t.Beside(v.Screen).Render(v.Screen) + "\n"
}

// ReplicaList shows the replicas of several pairs, and then the pairs that are down.
func (v View) ReplicaList(pairs []*witnessv1.Pair, asOf *witnessv1.AsOf) string {
	SetAsOf(pairs, asOf)
	t := table.Table{Columns: slices.Insert(replicaColumns(), 0, table.Column{Title: "PAIR", Min: 12, Good: maxNameWidth})}
	var down strings.Builder
	for _, p := range pairs {
		for _, row := range Replicas(p).Rows {
			t.Rows = append(t.Rows, slices.Insert(row, 0, table.Cell{Text: p.GetName()}))
		}
		if s := StateOf(p); s.Level <= Outage {
			down.WriteString(v.renderParagraph(p.GetName()+": "+s.Word+": "+s.Note, "  ", s.Style()))
		}
	}
	rows := "no replicas; add one with: witnessctl replica add\n"
	if len(t.Rows) > 0 {
		rows = t.Beside(v.Screen).Render(v.Screen)
	}
	return v.renderHeader(asOf) + "\n" + rows + down.String()
}
