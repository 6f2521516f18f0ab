package view

import (
	"strings"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// caWarnings has a sentence for each CA certificate of the nodes that is about to expire, and one for its remedy.
func caWarnings(s *witnessv1.GetStatusResponse) []table.Cell {
	type certificate struct {
		subject string
		expires int64
	}
	var order []identity.CAExpiry
	nodes := map[certificate][]string{}
	at := s.GetAt().AsTime()
	for _, n := range s.GetNodes() {
		m := n.GetCaExpiry()
		if m == nil || at.Before(m.GetRenewBy().AsTime()) {
			continue
		}
		key := certificate{m.GetSubject(), m.GetExpires().GetSeconds()}
		if nodes[key] == nil {
			order = append(order, identity.CAExpiry{
				Subject: m.GetSubject(), Root: m.GetRoot(), File: m.GetFile(), Expires: m.GetExpires().AsTime(),
			})
		}
		nodes[key] = append(nodes[key], n.GetId())
	}
	var list []table.Cell
	for _, ca := range order {
		style := table.Warn
		if at.After(ca.Expires) {
			style = table.Bad
		}
		users := strings.Join(nodes[certificate{ca.Subject, ca.Expires.Unix()}], ", ")
		list = append(list, table.Cell{Text: table.Clean(users + ": " + ca.Warning(at)), Style: style},
			table.Cell{Text: "do: " + ca.Remedy(), Style: style})
	}
	return list
}

// expiresWithCA reports whether a node's certificate is bounded by a CA certificate that is warned of, so that renewing
// it would not help.
func expiresWithCA(s *witnessv1.GetStatusResponse, n *witnessv1.NodeStatus) bool {
	ca := n.GetCaExpiry()
	return ca != nil && !s.GetAt().AsTime().Before(ca.GetRenewBy().AsTime()) &&
		!ca.GetExpires().AsTime().After(n.GetCertificateExpires().AsTime())
}
