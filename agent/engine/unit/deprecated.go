// Package unit forwards to agent/engine/internal/unit.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package unit

import (
	"github.com/witnessd/witnessd/agent/engine/internal/unit"
)

// Condition is [unit.Condition].
type Condition = unit.Condition

// Constants of release 0.2.0.
const (
	Dir = unit.Dir
)
