package view

import (
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Arriving says whether an agent that is there has not yet said anything of a new pair.
func Arriving(p *witnessv1.Pair) bool {
	return slices.ContainsFunc(p.GetHosts(), func(h *witnessv1.HostState) bool {
		return !h.GetHeard() && h.GetArrival() != nil && h.GetArrival().GetReason() == ""
	})
}

// Awaited says whether a host is new to a pair and has not announced itself for it.
func Awaited(p *witnessv1.Pair) bool {
	return slices.ContainsFunc(p.GetHosts(), func(h *witnessv1.HostState) bool { return h.GetArrival() != nil })
}

// Arrivals says of each host of a new pair whether the witness has heard of it, and what is missing.
func (v View) Arrivals(p *witnessv1.Pair) string {
	t := table.Table{Columns: []table.Column{{}, {}, {}, {Min: 30, Wrap: true}}}
	for _, h := range p.GetHosts() {
		told := table.Cell{Text: "its agent is there", Style: table.Good}
		if c := h.GetReport().GetComplaint(); c != "" {
			told = table.Cell{Text: c, Style: table.Bad}
		} else if !h.GetHeard() {
			told = missing(p, h)
		}
		t.Rows = append(t.Rows, []table.Cell{
			{Text: "  " + h.GetHost()}, recordedRole(p, h), {Text: "instance " + member(p, h.GetHost()).GetInstance()}, told,
		})
	}
	return t.Render(v.Screen)
}

// missing is what a host lacks that was never heard for the pair; empty: nothing is known of that.
func missing(_ *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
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
