package view

import (
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Arriving reports whether a connected agent has yet to send its first report for a new pair.
func Arriving(p *witnessv1.Pair) bool {
	return slices.ContainsFunc(p.GetHosts(), func(h *witnessv1.HostState) bool {
		return !h.GetHeard() && h.GetArrival() != nil && h.GetArrival().GetReason() == ""
	})
}

// Awaited reports whether a host is new to a pair and has not joined it yet.
func Awaited(p *witnessv1.Pair) bool {
	return slices.ContainsFunc(p.GetHosts(), func(h *witnessv1.HostState) bool { return h.GetArrival() != nil })
}

// Arrivals shows how far each host has got in joining a new pair.
func (v View) Arrivals(p *witnessv1.Pair) string {
	t := table.Table{Columns: []table.Column{{}, {}, {}, {Min: 30, Wrap: true}}}
	for _, h := range p.GetHosts() {
		status := table.Cell{Text: "agent connected", Style: table.Good}
		if c := Complaint(h); c != "" {
			status = table.Cell{Text: c, Style: table.Bad}
		} else if !h.GetHeard() {
			status = arrivalCell(p, h)
		}
		t.Rows = append(t.Rows, []table.Cell{
			{Text: "  " + h.GetHost()}, recordedRole(p, h), {Text: "instance " + findMember(p, h.GetHost()).GetInstance()},
			status,
		})
	}
	return t.Render(v.Screen)
}

// arrivalCell shows why a host has not reported for the pair. It is empty if the cause is unknown.
func arrivalCell(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	a := h.GetArrival()
	if a.GetReason() == "" {
		return table.Cell{Text: a.GetDetail()}
	}
	text := a.GetDetail() + "; " + a.GetDo()
	if len(a.GetSimilar()) > 0 {
		text += ". Did you mean " + strings.Join(a.GetSimilar(), " or ") + "?"
	}
	return table.Cell{Text: text, Style: table.Bad}
}
