package console

import (
	"slices"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// topology is the picture of a pair and its witness.
type topology struct {
	Source   copyBox
	Standbys []copyBox
	Quorum   table.Cell
	Nodes    []nodeChip
}

// copyBox is a host in that picture. Only an unreachable host is drawn in red.
type copyBox struct {
	view.Copy
	Unreachable bool
	Data        string // how its data compares; empty: unknown, or of no interest
	Best        bool
}

// nodeChip is a node of the witness.
type nodeChip struct {
	Name, State string
	Style       table.Style
	Unreachable bool
}

func drawTopology(p *witnessv1.Pair, seen *snapshot) topology {
	newBox := func(c view.Copy) copyBox {
		box := copyBox{Copy: c}
		if p.GetAsOf().GetStale() {
			box.State.Style = table.Faint
			return box
		}
		box.Unreachable = !isReachable(p, c.Host)
		if !box.Unreachable && c.State.Style == table.Bad {
			box.State.Style = table.Warn
			box.State.Text = "host up, " + c.State.Text
		}
		box.Data, box.Best = compareData(p, c.Host)
		return box
	}
	source, standbys := view.Topology(p)
	t := topology{Source: newBox(source), Quorum: table.Cell{Text: "quorum unknown", Style: table.Bad}}
	for _, c := range standbys {
		t.Standbys = append(t.Standbys, newBox(c))
	}
	if seen.isTrusted() {
		t.Quorum = table.Cell{Text: "has quorum", Style: table.Faint}
	} else if seen.lacksLeader() {
		t.Quorum.Text = "no quorum"
	}
	for _, n := range seen.status.GetNodes() {
		t.Nodes = append(t.Nodes, drawNode(seen, n))
	}
	return t
}

func isReachable(p *witnessv1.Pair, host string) bool {
	for _, h := range view.AllHosts(p) {
		if h.GetHost() == host {
			return h.GetFresh()
		}
	}
	return false
}

// compareData words a host's place in the witness's ranking, which covers only the reachable copies.
func compareData(p *witnessv1.Pair, host string) (text string, best bool) {
	reachable := slices.DeleteFunc(slices.Clone(p.GetCopies()), func(c *witnessv1.CopyState) bool {
		return !isReachable(p, c.GetHost())
	})
	i := slices.IndexFunc(reachable, func(c *witnessv1.CopyState) bool { return c.GetHost() == host })
	if i < 0 || view.Serves(p) {
		return "", false
	}
	switch c := reachable[i]; {
	case c.GetBehind() != "" && c.GetLacks() > 0:
		return view.Distance(p, c.GetLacks()) + " behind " + c.GetBehind(), false
	case c.GetBehind() != "":
		return "behind " + c.GetBehind(), false
	case c.GetDiverged() != "":
		return "diverged from " + c.GetDiverged(), false
	case c.GetUncertain() != "", view.FindUnknownEnd(p, host) != "", c.GetReceiving(), hasUnrelatedCopies(p):
		return "", false
	case len(reachable) == 1:
		return "the only reachable copy", false
	case len(reachable) < len(p.GetCopies()):
		return "most data of the reachable copies", true
	default:
		return "most data", true
	}
}

// hasUnrelatedCopies reports whether the reachable hosts hold different databases, as after one was initialized anew.
// The witness does not compare those, so even an empty database is behind no other.
func hasUnrelatedCopies(p *witnessv1.Pair) bool {
	ids := map[string]bool{}
	for _, h := range view.AllHosts(p) {
		if id := h.GetReport().GetEngine().GetSystemId(); id != "" && h.GetFresh() {
			ids[id] = true
		}
	}
	return len(ids) > 1
}

func drawNode(seen *snapshot, n *witnessv1.NodeStatus) nodeChip {
	chip := nodeChip{Name: n.GetId(), Style: table.Warn}
	switch active := view.TakesPart(seen.status, n); {
	case !seen.knowsNodes():
		chip.State = "unknown"
		chip.Style = table.Faint
	case active && n.GetId() == seen.status.GetLeader():
		chip.State = "leader"
		chip.Style = table.Plain
	case active:
		chip.State = "follower"
		chip.Style = table.Plain
	case !n.GetReachable():
		chip.State = "unreachable"
		chip.Style = table.Bad
		chip.Unreachable = true
	case seen.status.GetLeader() == "":
		chip.State = "up, no leader"
	default:
		chip.State = "up, inactive"
	}
	if style, found := view.ProblemStyle(n); found && chip.Style == table.Plain {
		chip.State = chip.State + ", has a problem"
		chip.Style = style
	}
	return chip
}
