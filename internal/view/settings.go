package view

import (
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Shared shows the settings of pair configure, and whether each host has applied them.
func (v View) Shared(p *witnessv1.Pair) string {
	var b strings.Builder
	add := func(text string, style table.Style) {
		b.WriteString(v.Screen.Paint(table.Wrap(table.Clean(text), v.Screen.Width, "  "), style) + "\n")
	}
	list := sharedSettings(p)
	add("for "+bothOrAll(p)+" hosts of "+p.GetName()+": "+orNothing(list), table.Plain)
	for _, h := range AllHosts(p) {
		name := h.GetHost()
		c := appliedCell(p, h)
		if FindReplica(p, name) != nil {
			name = "replica " + name
		}
		add(name+": "+c.Text, c.Style)
		if waits := pendingRestartCell(p, h).Text; waits != "" {
			add(name+": restart pending for "+waits+"; see witnessctl pair restart", table.Warn)
		}
	}
	if CommitsWait(p) {
		add(waitingText, table.Bad)
	}
	return b.String()
}

func orNothing(list []string) string {
	if len(list) == 0 {
		return "nothing is set"
	}
	return strings.Join(list, "; ")
}

// sharedSettings lists the settings and rules that pair configure has set.
func sharedSettings(p *witnessv1.Pair) []string {
	var list []string
	for _, s := range p.GetShared().GetSettings() {
		list = append(list, s.GetName()+" = "+s.GetValue())
	}
	return slices.Concat(list, p.GetShared().GetLogins())
}

// appliedCell shows whether a host has applied the shared settings. It is empty if there never were any.
func appliedCell(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	s := h.GetReport().GetShared()
	switch {
	case p.GetShared() == nil:
		return table.Cell{}
	case len(s.GetRefused()) > 0:
		return table.Cell{Text: "rejected " + strings.Join(s.GetRefused(), "; "), Style: table.Bad}
	case s.GetRevision() != p.GetShared().GetRevision():
		return table.Cell{Text: "not applied yet", Style: table.Warn}
	case len(s.GetWithoutEffect()) > 0:
		text := "applied, but partly overridden: " + strings.Join(s.GetWithoutEffect(), "; ")
		return table.Cell{Text: text, Style: table.Warn}
	default:
		return table.Cell{Text: "applied"}
	}
}

func pendingRestartCell(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	names := h.GetReport().GetShared().GetRestartPending()
	const most = 8
	text := strings.Join(names[:min(len(names), most)], ", ")
	if more := len(names) - most; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return table.Cell{Text: text, Style: table.Warn}
}
