package view

import (
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// warnOfGateSessions names the sessions that a reboot of the hosts would cut. It is empty if none are reported.
func (v View) warnOfGateSessions(hosts []string, pairs []*witnessv1.Pair) string {
	var gates []string
	for _, p := range pairs {
		for _, h := range AllHosts(p) {
			if n := h.GetReport().GetGateSessions(); n > 0 && h.GetFresh() && slices.Contains(hosts, h.GetHost()) {
				gates = append(gates, fmt.Sprintf("%d of pair %s on %s", n, p.GetName(), h.GetHost()))
			}
		}
	}
	if len(gates) == 0 {
		return ""
	}
	return v.renderParagraph("warning: a reboot cuts the client sessions that use the gate (built-in TCP proxy): "+
		joinLimited(gates, maxListed)+"; connect these clients to another host's gate first", "", table.Warn)
}
