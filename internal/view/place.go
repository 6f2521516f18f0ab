package view

import (
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// formatPlaces formats KEY=VALUE labels as "rack 4, site north".
func formatPlaces(texts []string) string {
	return strings.ReplaceAll(strings.Join(texts, ", "), "=", " ")
}

// sharedPlaceNote names the failure domains that both hosts share, or returns "".
func sharedPlaceNote(p *witnessv1.Pair) string {
	if len(p.GetSharedPlaces()) == 0 {
		return ""
	}
	return "both hosts share " + formatPlaces(p.GetSharedPlaces())
}

// placeCell shows a host's location, as a warning if its partner shares it.
func placeCell(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	c := table.Cell{Text: formatPlaces(findMember(p, h.GetHost()).GetPlace())}
	if sharedPlaceNote(p) != "" {
		c.Style = table.Warn
	}
	return c
}

// sharedPlaces returns a warning for each failure domain that several nodes share.
func sharedPlaces(s *witnessv1.GetStatusResponse) []table.Cell {
	var list []table.Cell
	for _, p := range s.GetSharedPlaces() {
		text := fmt.Sprintf("%s share %s", strings.Join(p.GetNodes(), " and "), formatPlaces([]string{p.GetPlace()}))
		if len(p.GetNodes()) > len(s.GetNodes())/2 {
			text += ": if it fails, the witness loses quorum"
		}
		list = append(list, table.Cell{Text: table.Clean(text), Style: table.Warn})
	}
	return list
}
