package view

import (
	"cmp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Remark is one warning of a host, ready to be displayed.
type Remark struct {
	Host string
	What string // the warning's text, its remedy, and where Do must run
	Do   string // a command that fixes it; empty: none is known
	// Severity and Code are the warning's.
	Severity witnessv1.Severity
	Code     string
}

// Critical reports whether a failover would fail, lose acknowledged data or lock clients out.
func (m Remark) Critical() bool { return m.Severity == witnessv1.Severity_SEVERITY_CRITICAL }

// Label returns the name of the severity.
func (m Remark) Label() string {
	switch m.Severity {
	case witnessv1.Severity_SEVERITY_CRITICAL:
		return "CRITICAL"
	case witnessv1.Severity_SEVERITY_NOTICE:
		return "notice"
	default:
		return "warning"
	}
}

// Style returns the style of the severity.
func (m Remark) Style() table.Style {
	if m.Critical() {
		return table.Bad
	}
	return table.Warn
}

// Remarks formats the warnings of the witness and of the reachable hosts, most severe first.
func Remarks(p *witnessv1.Pair) []Remark {
	return formatWarnings(sortBySeverity(slices.Concat(p.GetCondition().GetWarnings(), currentWarnings(AllHosts(p)))))
}

func formatWarnings(warnings []*witnessv1.Warning) []Remark {
	var list []Remark
	for _, w := range warnings {
		what := w.GetText()
		if w.GetRemedy() != "" {
			what += "; " + w.GetRemedy()
		}
		switch {
		case w.GetCommand() == "":
		case w.GetCommandHost() == "":
			what += "; to fix it, run"
		default:
			what += "; to fix it, run on " + w.GetCommandHost()
		}
		list = append(list, Remark{
			Host: w.GetHost(), What: table.Clean(what), Do: table.Clean(w.GetCommand()),
			Severity: w.GetSeverity(), Code: w.GetCode(),
		})
	}
	return list
}

// currentWarnings returns the warnings of the reachable hosts, most severe first.
func currentWarnings(hosts []*witnessv1.HostState) []*witnessv1.Warning {
	var list []*witnessv1.Warning
	for _, h := range hosts {
		if h.GetFresh() {
			list = append(list, HostWarnings(h)...)
		}
	}
	return sortBySeverity(list)
}

// sortBySeverity returns a copy of list, most severe first.
func sortBySeverity(list []*witnessv1.Warning) []*witnessv1.Warning {
	list = slices.Clone(list)
	slices.SortStableFunc(list, func(a, b *witnessv1.Warning) int { return cmp.Compare(b.GetSeverity(), a.GetSeverity()) })
	return list
}

// HostWarnings are the warnings in a host's last report.
func HostWarnings(h *witnessv1.HostState) []*witnessv1.Warning {
	return h.GetReport().GetEngine().GetWarnings()
}

// Critical is the first critical warning of primary or mirror with the host's name, or "". A replica's does not
// endanger a failover, and neither does one about saved data.
func Critical(p *witnessv1.Pair) string { return warningNote(firstCritical(p)) }

// warningNote returns a warning's text with the host's name, or "" for nil.
func warningNote(w *witnessv1.Warning) string {
	if w == nil {
		return ""
	}
	return w.GetHost() + ": " + w.GetText()
}

// findSavedData returns the most severe warning about data that a rejoin has saved, or nil. It may be a replica's,
// because the former primary is one after a site failover.
func findSavedData(p *witnessv1.Pair) *witnessv1.Warning {
	for _, w := range sortBySeverity(currentWarnings(AllHosts(p))) {
		if !p.GetAsOf().GetStale() && protocol.IsSavedDataWarning(w.GetCode()) {
			return w
		}
	}
	return nil
}

// findLoss returns the warning that acknowledged commits may be lost, or nil. It lasts until an operator deletes the
// saved data, so a note shows it beside other trouble, and not instead.
func findLoss(p *witnessv1.Pair) *witnessv1.Warning {
	if w := findSavedData(p); isLoss(w) {
		return w
	}
	return nil
}

func isLoss(w *witnessv1.Warning) bool {
	return w.GetSeverity() == witnessv1.Severity_SEVERITY_CRITICAL && protocol.IsSavedDataWarning(w.GetCode())
}

func firstCritical(p *witnessv1.Pair) *witnessv1.Warning {
	for _, w := range currentWarnings(p.GetHosts()) {
		if w.GetSeverity() == witnessv1.Severity_SEVERITY_CRITICAL && !protocol.IsSavedDataWarning(w.GetCode()) {
			return w
		}
	}
	return nil
}

// worstWarning returns the most severe warning of primary or mirror with the host's name, or "".
func worstWarning(p *witnessv1.Pair) string {
	return warningNote(firstConcern(currentWarnings(p.GetHosts())))
}

// firstConcern returns the first warning that belongs in a pair's state, apart from that of findLoss, or nil.
func firstConcern(list []*witnessv1.Warning) *witnessv1.Warning {
	for _, w := range list {
		if !isLoss(w) {
			return w
		}
	}
	return nil
}

// describeCritical continues "clients can write" with the effect of the first critical warning.
func describeCritical(p *witnessv1.Pair) string {
	switch firstConcern(currentWarnings(p.GetHosts())).GetCode() {
	case "agent_unreachable":
		return ", but may be cut off whenever the witness is unreachable"
	case "primary_hook_failed", "virtual_ip_failed":
		return ", but may not be routed there"
	}
	return ", but a failover could lose rows or lock them out"
}

// Beforehand shows the warnings and expected promotion time of a host that is about to become primary, if there
// are any, and whether the primary may be killed.
func (v View) Beforehand(p *witnessv1.Pair, target string) string {
	return v.renderBeforehand(p, cmp.Or(target, p.GetMirror()))
}

// BeforeRestart is Beforehand for a rolling restart. It omits the warnings that only ask for that restart.
func (v View) BeforeRestart(p *witnessv1.Pair) string {
	return v.renderBeforehand(p, p.GetMirror(), "restart_pending")
}

func (v View) renderBeforehand(p *witnessv1.Pair, name string, omit ...string) string {
	text := v.renderWarnings(p, func(m Remark) bool { return m.Host == name && !slices.Contains(omit, m.Code) })
	if text != "" {
		text = v.renderParagraph(name+" would become primary, and has warnings:", "", table.Warn) + text
	}
	if d := findHost(p, name).GetReport().GetEngine().GetServeIn().AsDuration(); d > 0 {
		text += v.renderParagraph(name+" would accept writes about "+Duration(d)+" after its promotion", "", table.Plain)
	}
	if w := findDiskFault(currentWarnings([]*witnessv1.HostState{findHost(p, p.GetPrimary())})); w != nil && failsOver(p) {
		text += v.renderParagraph(p.GetPrimary()+" has a sick disk, so it may be killed instead of stopped cleanly. That "+
			"keeps what a failover keeps; for a handover, pause the pair first", "", table.Warn)
	}
	return text
}

// Warnings lists the warnings that are not critical, after an empty line; Explain leads with the others. Empty if
// there are none.
func (v View) Warnings(p *witnessv1.Pair) string {
	shown := Diagnose(p, v.WitnessStatus).quoted
	if text := v.renderWarnings(p, func(m Remark) bool { return !m.Critical() && m != shown }); text != "" {
		return "\n" + text
	}
	return ""
}

// Remedies lists all warnings with what fixes them. Empty if there are none.
func (v View) Remedies(p *witnessv1.Pair) string {
	return v.renderWarnings(p, func(Remark) bool { return true })
}

func (v View) renderWarnings(p *witnessv1.Pair, wanted func(Remark) bool) string {
	remarks := slices.DeleteFunc(Remarks(p), func(m Remark) bool { return !wanted(m) })
	return v.renderRemarks(remarks, func(m Remark) string { return "from " + m.Host })
}

func (v View) renderRemarks(remarks []Remark, subject func(Remark) string) string {
	var b strings.Builder
	for _, m := range remarks {
		text := m.Label() + " " + subject(m) + " (" + m.Code + "): " + m.What
		if m.Do != "" {
			text += ":"
		}
		b.WriteString(v.renderParagraph(text, "  ", m.Style()) + commandLine(m.Do))
	}
	return b.String()
}

// commandLine puts a command on its own line and never wraps it, so that it can be copied.
func commandLine(command string) string {
	if command == "" {
		return ""
	}
	return "    " + table.Clean(command) + "\n"
}

func (v View) renderParagraph(text, indent string, style table.Style) string {
	return v.Screen.Paint(table.Wrap(table.Clean(text), v.Screen.Width, indent), style) + "\n"
}
