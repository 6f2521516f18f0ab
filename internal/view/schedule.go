package view

import (
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Scheduled describes a campaign that waits for its start. It returns "" for nil.
func Scheduled(c *witnessv1.Campaign) string {
	if c == nil {
		return ""
	}
	return table.Clean(c.GetTitle() + " is " + startText(c) + "; to cancel: witnessctl fleet stop " + c.GetId())
}

func startText(c *witnessv1.Campaign) string {
	return "scheduled for " + c.GetAt().AsTime().Format("Mon 2006-01-02 15:04:05 UTC")
}

// preferenceStatus says whether the primary is on the preferred host, and how it gets back there.
func preferenceStatus(p *witnessv1.Pair) table.Cell {
	host := p.GetPolicy().GetPreferredPrimary()
	window := p.GetPolicy().GetFailbackWindow()
	next := "to switch back: witnessctl pair switchover " + p.GetName() + " --to " + host
	switch {
	case host == "" || (host == p.GetPrimary() && window == ""):
		return table.Cell{Text: host}
	case host == p.GetPrimary():
		return table.Cell{Text: host + "; failback " + window + " UTC"}
	case host == p.GetMirror() && window != "":
		next = "failback " + window + " UTC, if the pair is armed"
	case host != p.GetMirror() && FindReplica(p, host) == nil:
		next = "it has left the pair: witnessctl pair set " + p.GetName() + " --prefer off"
	case window != "":
		next = "no failback while it is a replica; " + next
	}
	return table.Cell{Text: host + " is not the primary; " + next, Style: table.Warn}
}
