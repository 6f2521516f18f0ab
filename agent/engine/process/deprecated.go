//go:build linux

// Package process forwards to agent/engine/internal/process.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package process

import (
	"os"
	"time"

	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// Handle is [process.Handle].
type Handle = process.Handle

// Process is [process.Process].
type Process = process.Process

// Run is [process.Run].
type Run = process.Run

// Watcher is [process.Watcher].
type Watcher = process.Watcher

// AwaitEnd calls [process.AwaitExit].
func AwaitEnd(all []Process, limit time.Duration) error { return process.AwaitExit(all, limit) }

// Boot calls [process.BootID].
func Boot() (string, error) { return process.BootID() }

// Leaving calls [process.IsExiting].
func Leaving(pid int) bool { return process.IsExiting(pid) }

// NewRun calls [process.NewRun].
func NewRun(pid int, child *os.Process) (*Run, error) { return process.NewRun(pid, child) }

// NewWatcher calls [process.NewWatcher].
func NewWatcher() (*Watcher, error) { return process.NewWatcher() }

// Read calls [process.Read].
func Read(pid int) (Process, error) { return process.Read(pid) }

// Take calls [process.Open].
func Take(pid int) (*Handle, error) { return process.Open(pid) }

// Urgently calls [process.WithRealtimePriority].
func Urgently(work func() error) error { return process.WithRealtimePriority(work) }
