package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// hosts is Hosts for a terminal.
func (v View) hosts(p *witnessv1.Pair) string {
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

// Hosts puts the two hosts side by side. The first line has their names, and none of its own.
func Hosts(p *witnessv1.Pair) []Fact {
	hosts := p.GetHosts()
	title := Fact{}
	for _, h := range hosts {
		title.Cells = append(title.Cells, hostTitle(h))
	}
	lines := []Fact{title}
	for _, line := range hostLines() {
		said := !line.rare
		row := Fact{Name: line.name}
		for _, h := range hosts {
			c := table.Cell{Text: "-"}
			if h.GetHeard() || line.always {
				c = line.cell(p, h)
			}
			if c.Text == "" {
				c = table.Cell{Text: "-"}
			}
			said = said || c.Text != "-"
			if !h.GetFresh() && !line.always {
				c.Style = table.Faint
			}
			row.Cells = append(row.Cells, c)
		}
		if said {
			lines = append(lines, row)
		}
	}
	return lines
}

// hostTitle names a host, and says it if what is below is old.
func hostTitle(h *witnessv1.HostState) table.Cell {
	switch {
	case !h.GetHeard():
		return table.Cell{Text: h.GetHost() + " ! nothing known", Style: table.Bad}
	case !h.GetFresh():
		return table.Cell{Text: h.GetHost() + " ! as of " + Duration(h.GetAge().AsDuration()) + " ago", Style: table.Bad}
	default:
		return table.Cell{Text: h.GetHost(), Style: table.Strong}
	}
}

// hostLine is one property of a host.
type hostLine struct {
	name   string
	always bool // known also of a host that was never heard
	rare   bool // most engines have nothing to say here: shown only if one does
	cell   func(*witnessv1.Pair, *witnessv1.HostState) table.Cell
}

func plain(text func(*witnessv1.PairReport) string) func(*witnessv1.Pair, *witnessv1.HostState) table.Cell {
	return func(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
		return table.Cell{Text: text(h.GetReport())}
	}
}

func hostLines() []hostLine {
	return []hostLine{
		{"recorded role", true, false, recordedRole},
		{"arrival", true, true, missing},
		{"place", true, true, standing},
		{"reported role", false, false, reportedRole},
		{"serving", false, false, servingCell},
		{"right lasts", false, false, rightLasts},
		{"following", false, false, following},
		{"position", false, false, func(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
			return table.Cell{Text: position(h.GetReport().GetEngine(), member(p, h.GetHost()).GetEngine())}
		}},
		{"commits", false, false, commits},
		{"can be promoted", false, false, promotable},
		{"may be lost", false, true, lossBound},
		{"time to serve", false, true, timeToServe},
		{"both hosts' settings", false, true, taken},
		{"restart pending", false, true, pending},
		{"addresses", false, true, addresses},
		{"doing", false, false, plain(func(r *witnessv1.PairReport) string { return r.GetEngine().GetStep() })},
		{"fencing level", false, false, fencing},
		{"why not stronger", false, false, plain((*witnessv1.PairReport).GetFenceNote)},
		{"watchdog", false, false, plain(func(r *witnessv1.PairReport) string { return yes(r.GetWatchdog()) })},
		{"hears partner", false, false, plain(func(r *witnessv1.PairReport) string { return yes(r.GetHearsPartner()) })},
		{"epoch heard", false, false, epochHeard},
		{"age", true, false, age},
		{"complaint", false, false, func(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
			return table.Cell{Text: h.GetReport().GetComplaint(), Style: table.Bad}
		}},
		{"warning", false, false, warningCodes},
		{"agent", true, false, agent},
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
	if c.Text != recordedRole(p, h).Text {
		c.Style = table.Warn
	}
	return c
}

func servingCell(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	is := h.GetReport().GetServing()
	c := table.Cell{Text: yes(is)}
	if is {
		c.Text = fmt.Sprintf("yes, epoch %d", h.GetReport().GetEpoch())
	}
	if is != (h.GetHost() == p.GetPrimary()) {
		c.Style = table.Warn
	}
	if !h.GetFresh() { // Its right has ended since, unless it is sole; nobody knows what its database does.
		c = table.Cell{Text: "unknown (was: " + c.Text + ")", Style: table.Warn}
	}
	return c
}

// rightLasts is the primary's own word on its right, and the mirror's on its promise, as of when they said it.
func rightLasts(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	r := h.GetReport()
	left := r.GetServesFor().AsDuration()
	said := ", said " + Duration(h.GetAge().AsDuration()) + " ago"
	switch {
	case r.GetServing() && left < 0:
		return table.Cell{Text: "no end (sole)" + said}
	case r.GetServing():
		return table.Cell{Text: Duration(left) + said}
	case h.GetHost() != p.GetPrimary() && r.GetPromise().AsDuration() > 0:
		return table.Cell{Text: "none, promised for " + Duration(r.GetPromise().AsDuration()) + said}
	default:
		return table.Cell{Text: "none" + said}
	}
}

func following(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	if h.GetHost() == p.GetPrimary() && !h.GetReport().GetEngine().GetFollowing() {
		return table.Cell{}
	}
	c := table.Cell{Text: yes(h.GetReport().GetEngine().GetFollowing())}
	if c.Text == "no" {
		c.Style = table.Warn
	}
	return c
}

func commits(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	e := h.GetReport().GetEngine()
	switch {
	case h.GetHost() != p.GetPrimary():
		return table.Cell{}
	case e.GetCommits() == commitsHeld:
		return table.Cell{Text: "held for the mirror"}
	case e.GetMirrorAttached():
		return table.Cell{Text: e.GetCommits() + ", mirror " + Lag(p), Style: table.Warn}
	default:
		return table.Cell{Text: e.GetCommits() + ", no mirror attached", Style: table.Warn}
	}
}

func promotable(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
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

const (
	fenceNone   = ""
	fenceEngine = "engine"
)

// needsAgent says whether a host is fenced by its agent alone: whatever ends the agent then ends the fence too.
func needsAgent(r *witnessv1.PairReport) bool {
	level := r.GetFenceLevel()
	return (level == fenceNone || level == fenceEngine) && !r.GetWatchdog()
}

func fencing(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	level := cmp.Or(h.GetReport().GetFenceLevel(), "none")
	if needsAgent(h.GetReport()) {
		return table.Cell{Text: level + " (see below)", Style: table.Warn}
	}
	return table.Cell{Text: level}
}

// FenceWarnings names the hosts whose fence needs the agent: only one that does not ends a right by itself. A level is
// told once.
func FenceWarnings(p *witnessv1.Pair) []string {
	hosts := map[string][]string{}
	for _, h := range p.GetHosts() {
		if level := h.GetReport().GetFenceLevel(); h.GetHeard() && needsAgent(h.GetReport()) {
			hosts[level] = append(hosts[level], h.GetHost())
		}
	}
	var texts []string
	if on := hosts[fenceEngine]; len(on) > 0 {
		verb, where := "fences", "this host"
		if len(on) > 1 {
			verb, where = "fence", "either host"
		}
		texts = append(texts, strings.Join(on, " and ")+" "+verb+` at level "engine" without a watchdog: a killed or `+
			"frozen agent does not fence, so one primary at a time (G1) is not promised if that happens on "+where)
	}
	if on := hosts[fenceNone]; len(on) > 0 {
		verb, whose := "reports", "its agent"
		if len(on) > 1 {
			verb, whose = "report", "either agent"
		}
		texts = append(texts, strings.Join(on, " and ")+" "+verb+
			" no fence: one primary at a time (G1) is not promised if "+whose+" fails")
	}
	return texts
}

// addresses are the virtual ones that the host has, and what keeps others from it.
func addresses(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	var c table.Cell
	var texts []string
	for _, a := range h.GetReport().GetAddresses() {
		if a.GetInterface() != "" {
			texts = append(texts, a.GetAddress()+" on "+a.GetInterface())
		}
		if a.GetTrouble() != "" {
			texts, c.Style = append(texts, a.GetAddress()+": "+a.GetTrouble()), table.Bad
		}
	}
	c.Text = strings.Join(texts, "; ")
	return c
}

func epochHeard(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	r := h.GetReport()
	if !r.GetFileKnown() {
		return table.Cell{Text: "none: no epoch file", Style: table.Warn}
	}
	c := table.Cell{Text: fmt.Sprintf("%d of %s", r.GetEpoch(), r.GetEpochPrimary())}
	if r.GetReleased() == r.GetEpoch() && r.GetReleased() > 0 {
		c.Text += ", released"
	}
	if r.GetEpoch() != p.GetEpoch() {
		c.Style = table.Warn
	}
	return c
}

func age(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	switch {
	case !h.GetHeard():
		return table.Cell{Text: "not heard by this leader", Style: table.Bad}
	case !h.GetFresh():
		return table.Cell{Text: Duration(h.GetAge().AsDuration()) + ", older than a lease", Style: table.Bad}
	default:
		return table.Cell{Text: Duration(h.GetAge().AsDuration())}
	}
}

func agent(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	a := h.GetAgent()
	if a == nil {
		return table.Cell{Text: "no session", Style: table.Warn}
	}
	text := cmp.Or(a.GetVersion(), "version not said")
	if a.GetHttpAddress() != "" {
		text += ", http " + a.GetHttpAddress()
	}
	return table.Cell{Text: text}
}
