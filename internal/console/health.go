package console

import (
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
)

// health is the class in which a pair is counted and colored.
type health int

// The classes. A higher one is worse, and so prevails in a summary.
const (
	healthUnknown health = iota
	healthGood
	healthWatched
	healthWarned
	healthUnprotected
	healthDown
)

func (e *entry) classifyHealth() health {
	switch {
	case e.Down():
		return healthDown
	case e.Unprotected():
		return healthUnprotected
	case e.Warned():
		return healthWarned
	case e.Watched():
		return healthWatched
	default:
		return healthGood
	}
}

func classifyCluster(c view.Cluster) health {
	switch {
	case c.Stale:
		return healthUnknown
	case c.Down():
		return healthDown
	case !c.Protected():
		return healthUnprotected
	case c.Summary.Level != view.Fine:
		return healthWarned
	default:
		return healthGood
	}
}

// String returns the word that follows "is=" in a search.
func (h health) String() string {
	return [...]string{"unknown", "healthy", "watched", "warned", "unprotected", "down"}[h]
}

// Style returns the color of the class.
func (h health) Style() table.Style {
	return [...]table.Style{table.Faint, table.Good, table.Plain, table.Warn, table.Warn, table.Bad}[h]
}
