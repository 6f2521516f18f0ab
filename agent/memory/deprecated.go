// Package memory forwards to agent/state.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package memory

import (
	"github.com/witnessd/witnessd/agent/state"
)

// EpochFile is [state.EpochFile].
type EpochFile = state.EpochFile

// MarkFile is [state.MarkFile].
type MarkFile = state.MarkFile

// Memory is [state.Store].
type Memory = state.Store

// Silence is [state.Silence].
type Silence = state.Silence

// SilenceFile is [state.SilenceFile].
type SilenceFile = state.SilenceFile

// In calls [state.In].
func In(stateDir string, runDir string) Memory { return state.In(stateDir, runDir) }
