package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// renderHosts renders Hosts for a terminal.
func (v View) renderHosts(p *witnessv1.Pair) string {
	t := table.Table{Columns: []table.Column{{}}}
	for range p.GetHosts() {
		t.Columns = append(t.Columns, table.Column{Min: 20, Wrap: true})
	}
	for _, l := range Hosts(p) {
		name := table.Cell{}
		if l.Name != "" {
			name = table.Cell{Text: "  " + l.Name, Style: table.Faint}
		}
		t.Rows = append(t.Rows, append([]table.Cell{name}, l.Cells...))
	}
	return t.Render(v.Screen)
}

// Hosts returns both hosts' reports side by side. The first row is unlabeled and holds the host names.
func Hosts(p *witnessv1.Pair) []Fact {
	hosts := p.GetHosts()
	title := Fact{}
	for _, h := range hosts {
		title.Cells = append(title.Cells, hostTitle(h))
	}
	lines := []Fact{title}
	for _, line := range hostLines() {
		visible := !line.rare
		row := Fact{Name: line.name}
		for _, h := range hosts {
			c := table.Cell{Text: "-"}
			if h.GetHeard() || line.always {
				c = line.cell(p, h)
			}
			if c.Text == "" {
				c = table.Cell{Text: "-"}
			}
			visible = visible || c.Text != "-"
			if !h.GetFresh() && !line.always {
				c.Style = table.Faint
			}
			row.Cells = append(row.Cells, c)
		}
		if visible {
			lines = append(lines, row)
		}
	}
	return lines
}

// hostTitle names a host, and marks a stale or missing report.
func hostTitle(h *witnessv1.HostState) table.Cell {
	switch {
	case !h.GetHeard():
		return table.Cell{Text: h.GetHost() + " ! no report", Style: table.Bad}
	case !h.GetFresh():
		return table.Cell{Text: h.GetHost() + " ! as of " + Duration(h.GetAge().AsDuration()) + " ago", Style: table.Bad}
	default:
		return table.Cell{Text: h.GetHost(), Style: table.Strong}
	}
}

// hostLine is one property of a host.
type hostLine struct {
	name   string
	always bool // does not depend on a report
	rare   bool // shown only if a host has a value
	cell   cellFunc
}

type cellFunc = func(*witnessv1.Pair, *witnessv1.HostState) table.Cell

func reportCell(text func(*witnessv1.PairReport) string) cellFunc {
	return func(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
		return table.Cell{Text: text(h.GetReport())}
	}
}

func hostLines() []hostLine {
	return []hostLine{
		{"recorded role", true, false, recordedRole},
		{"joining", true, true, arrivalCell},
		{"location", true, true, placeCell},
		{"reported role", false, false, checkedCell(reportedRole)},
		{"accepts writes", false, false, checkedCell(servingCell)},
		{"write lease", false, false, checkedCell(leaseCell)},
		{"replicating", false, false, checkedCell(replicatingCell)},
		{"position", false, false, func(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
			return table.Cell{Text: formatPosition(h.GetReport().GetEngine(), findMember(p, h.GetHost()).GetEngine())}
		}},
		{"commits", false, false, checkedCell(commitsCell)},
		{"can be promoted", false, false, checkedCell(promotableCell)},
		{"possible data loss", false, true, lossBound},
		{"promotion time", false, true, timeToServe},
		{"shared settings", false, true, appliedCell},
		{"restart pending", false, true, pendingRestartCell},
		{"virtual IPs", false, true, virtualIPCell},
		{"current step", false, false, reportCell(func(r *witnessv1.PairReport) string { return r.GetEngine().GetStep() })},
		{"fencing level", false, false, fencingCell},
		{"fencing note", false, false, reportCell((*witnessv1.PairReport).GetFenceNote)},
		{"system watchdog", false, false,
			reportCell(func(r *witnessv1.PairReport) string { return yesNo(r.GetWatchdog()) })},
		{"partner reachable", false, false,
			reportCell(func(r *witnessv1.PairReport) string { return yesNo(r.GetHearsPartner()) })},
		{"worst delays", false, true, Delays},
		{"known epoch", false, false, epochCell},
		{"report age", true, false, reportAgeCell},
		{"error", false, false, func(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
			return table.Cell{Text: Complaint(h), Style: table.Bad}
		}},
		{"warning", false, false, warningCodes},
		{"agent", true, false, agentCell},
	}
}

// warningCodes leaves the texts to the list below the table.
func warningCodes(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	var codes []string
	style := table.Warn
	for _, w := range HostWarnings(h) {
		if !slices.Contains(codes, w.GetCode()) {
			codes = append(codes, w.GetCode())
		}
		if w.GetSeverity() == witnessv1.Severity_SEVERITY_CRITICAL {
			style = table.Bad
		}
	}
	return table.Cell{Text: strings.Join(codes, ", "), Style: style}
}

func recordedRole(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	if h.GetHost() == p.GetPrimary() {
		return table.Cell{Text: "primary"}
	}
	return table.Cell{Text: "mirror"}
}

func reportedRole(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	e := h.GetReport().GetEngine()
	c := table.Cell{Text: cmp.Or(e.GetRole(), "none")}
	if !e.GetRunning() {
		c.Text += ", not running"
	}
	if !h.GetFresh() {
		c.Text = "unknown (was: " + c.Text + ")"
	}
	if c.Text != recordedRole(p, h).Text {
		c.Style = table.Warn
	}
	return c
}

func servingCell(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	is := h.GetReport().GetServing()
	c := table.Cell{Text: yesNo(is)}
	if is {
		c.Text = fmt.Sprintf("yes, epoch %d", h.GetReport().GetEpoch())
	}
	if is != (h.GetHost() == p.GetPrimary()) {
		c.Style = table.Warn
	}
	if h.GetReport().GetCommitsWait() {
		c = table.Cell{Text: "no: commits wait", Style: table.Bad}
	}
	if !h.GetFresh() { // Any lease may have expired since, and the database's state is unknown.
		c = table.Cell{Text: "unknown (was: " + c.Text + ")", Style: table.Warn}
	}
	return c
}

// leaseCell shows the lease that the primary held, or that the mirror had granted, at the time of its report.
func leaseCell(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	r := h.GetReport()
	left := r.GetServesFor().AsDuration()
	asOf := ", as of " + Duration(h.GetAge().AsDuration()) + " ago"
	switch {
	case r.GetServing() && left < 0:
		return table.Cell{Text: "not needed" + asOf}
	case r.GetServing():
		return table.Cell{Text: Duration(left) + asOf}
	case h.GetHost() != p.GetPrimary() && r.GetPromise().AsDuration() > 0:
		return table.Cell{Text: "granted to the primary for " + Duration(r.GetPromise().AsDuration()) + asOf}
	default:
		return table.Cell{Text: "none" + asOf}
	}
}

func replicatingCell(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	if h.GetHost() == p.GetPrimary() && !h.GetReport().GetEngine().GetFollowing() {
		return table.Cell{}
	}
	c := table.Cell{Text: yesNo(h.GetReport().GetEngine().GetFollowing())}
	if c.Text == "no" {
		c.Style = table.Warn
	}
	return c
}

func commitsCell(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	e := h.GetReport().GetEngine()
	switch {
	case h.GetHost() != p.GetPrimary():
		return table.Cell{}
	case h.GetReport().GetCommitsWait():
		return table.Cell{Text: "waiting for a mirror", Style: table.Bad}
	case e.GetCommits() == commitsHeld:
		return table.Cell{Text: commitMode(e)}
	case e.GetMirrorAttached():
		return table.Cell{Text: commitMode(e) + ", lag " + Lag(p), Style: table.Warn}
	default:
		return table.Cell{Text: commitMode(e) + ", no mirror attached", Style: table.Warn}
	}
}

// commitMode translates the primary's commit state to the usual replication terms.
func commitMode(e *witnessv1.EngineState) string {
	switch e.GetCommits() {
	case commitsHeld:
		return "synchronous"
	case "alone":
		return "asynchronous"
	default:
		return "commit mode unknown"
	}
}

func promotableCell(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	e := h.GetReport().GetEngine()
	switch {
	case h.GetHost() == p.GetPrimary():
		return table.Cell{}
	case e.GetPromotable():
		return table.Cell{Text: "yes"}
	default:
		return table.Cell{Text: "no: " + cmp.Or(e.GetNotPromotable(), "its database is not running"), Style: table.Warn}
	}
}

// fencingCell highlights a fence that depends on the agent. The host's warnings explain it.
func fencingCell(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	c := table.Cell{Text: cmp.Or(h.GetReport().GetFenceLevel(), "none")}
	if c.Text == "none" || c.Text == "engine" {
		c.Style = table.Warn
	}
	return c
}

// checkedCell is for a property of the database, which is unknown while the agent is starting.
func checkedCell(cell cellFunc) cellFunc {
	return func(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
		c := cell(p, h)
		if isStarting(h) && c.Text != "" {
			return table.Cell{Text: "unknown", Style: table.Warn}
		}
		return c
	}
}

// virtualIPCell lists a host's virtual IP addresses and their errors.
func virtualIPCell(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	var c table.Cell
	var texts []string
	for _, a := range h.GetReport().GetAddresses() {
		if a.GetInterface() != "" {
			texts = append(texts, a.GetAddress()+" on "+a.GetInterface())
		}
		if a.GetTrouble() != "" {
			texts = append(texts, a.GetAddress()+": "+a.GetTrouble())
			c.Style = table.Bad
		}
	}
	c.Text = strings.Join(texts, "; ")
	return c
}

func epochCell(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	r := h.GetReport()
	if !r.GetFileKnown() {
		return table.Cell{Text: "none: no epoch file", Style: table.Warn}
	}
	c := table.Cell{Text: fmt.Sprintf("%d, primary %s", r.GetEpoch(), r.GetEpochPrimary())}
	if r.GetReleased() == r.GetEpoch() && r.GetReleased() > 0 {
		c.Text += ", released"
	}
	if r.GetEpoch() != p.GetEpoch() {
		c.Style = table.Warn
	}
	return c
}

func reportAgeCell(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	switch {
	case !h.GetHeard():
		return table.Cell{Text: "no report to this leader", Style: table.Bad}
	case !h.GetFresh():
		return table.Cell{Text: Duration(h.GetAge().AsDuration()) + ", overdue", Style: table.Bad}
	default:
		return table.Cell{Text: Duration(h.GetAge().AsDuration())}
	}
}

func agentCell(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	a := h.GetAgent()
	if a == nil {
		return table.Cell{Text: "not connected", Style: table.Warn}
	}
	text := cmp.Or(a.GetVersion(), "unknown version")
	if a.GetHttpAddress() != "" {
		text += ", http " + a.GetHttpAddress()
	}
	return table.Cell{Text: text}
}
