package console

import (
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// health is the class in which a pair is counted and colored.
type health int

// The classes. A higher one is worse, and so prevails in a summary.
const (
	healthUnknown     = health(witnessv1.PairHealth_PAIR_HEALTH_UNSPECIFIED)
	healthGood        = health(witnessv1.PairHealth_PAIR_HEALTH_GOOD)
	healthWatched     = health(witnessv1.PairHealth_PAIR_HEALTH_WATCHED)
	healthWarned      = health(witnessv1.PairHealth_PAIR_HEALTH_WARNED)
	healthUnprotected = health(witnessv1.PairHealth_PAIR_HEALTH_UNPROTECTED)
	healthDown        = health(witnessv1.PairHealth_PAIR_HEALTH_DOWN)
)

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

// Label returns the name of the class in a legend.
func (h health) Label() string {
	return [...]string{"no data", "healthy", "only monitored", "with warnings", "unprotected", "down"}[h]
}

// Style returns the color of the class.
func (h health) Style() table.Style {
	return [...]table.Style{table.Faint, table.Good, table.Plain, table.Warn, table.Warn, table.Bad}[h]
}
