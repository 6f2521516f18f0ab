// Package memory forwards to agent/state.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package memory

import (
	"github.com/witnessd/witnessd/agent/state"
)

// Types of release 0.2.0.
type (
	EpochFile   = state.EpochFile
	MarkFile    = state.MarkFile
	Memory      = state.Store
	Silence     = state.Silence
	SilenceFile = state.SilenceFile
)

// In calls [state.In].
func In(stateDir string, runDir string) Memory { return state.In(stateDir, runDir) }
