// Package turn forwards to agent/engine/internal/turn.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package turn

import (
	"github.com/witnessd/witnessd/agent/engine/internal/turn"
)

// Looks is [turn.HealthChecks].
type Looks = turn.HealthChecks

// Turn is [turn.Turn].
type Turn = turn.Turn

// New calls [turn.New].
func New() *Turn { return turn.New() }

// NewLooks calls [turn.NewHealthChecks].
func NewLooks() Looks { return turn.NewHealthChecks() }
