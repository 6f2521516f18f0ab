package view

import (
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// places are KEY=VALUE each as people say it: rack 4, site north.
func places(texts []string) string { return strings.ReplaceAll(strings.Join(texts, ", "), "=", " ") }

// together says what both hosts of a pair may be lost with; empty: nothing that is known.
func together(p *witnessv1.Pair) string {
	if len(p.GetSharedPlaces()) == 0 {
		return ""
	}
	return "both hosts share " + places(p.GetSharedPlaces())
}

// standing is where a host is, in another style if its partner is there too.
func standing(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	c := table.Cell{Text: places(member(p, h.GetHost()).GetPlace())}
	if together(p) != "" {
		c.Style = table.Warn
	}
	return c
}

// sharedPlaces says what nodes of the witness may be lost with, a sentence each.
func sharedPlaces(s *witnessv1.GetStatusResponse) []table.Cell {
	var list []table.Cell
	for _, p := range s.GetSharedPlaces() {
		text := fmt.Sprintf("%s share %s", strings.Join(p.GetNodes(), " and "), places([]string{p.GetPlace()}))
		if len(p.GetNodes()) > len(s.GetNodes())/2 {
			text += ": without it nothing can be decided"
		}
		list = append(list, table.Cell{Text: table.Clean(text), Style: table.Warn})
	}
	return list
}
