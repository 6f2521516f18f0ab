// Package place forwards to internal/place.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package place

import (
	"github.com/witnessd/witnessd/internal/place"
)

// Name is [place.Name].
type Name = place.Name

// Place is [place.Place].
type Place = place.Place

// Constants of release 0.2.0.
const (
	Limit = place.Limit
)

// Check calls [place.Check].
func Check(texts []string) error { return place.Check(texts) }
