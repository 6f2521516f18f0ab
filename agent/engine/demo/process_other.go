//go:build !linux && !darwin

package demo

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"

	"github.com/witnessd/witnessd/agent/engine"
)

// serverRun is a stub for process.Run, which needs Linux.
type serverRun struct {
	PID                    int
	ID, ExitStatus, Ending string
	Gone                   chan struct{}
	Asked                  atomic.Bool
}

func (*serverRun) Send(syscall.Signal) error { return errors.ErrUnsupported }
func (*serverRun) SetChild(*os.Process)      {}
func (*serverRun) Release() error            { return nil }

// watcher is a stub for process.Watcher.
type watcher struct{ Exits chan engine.Exit }

func newWatcher() (*watcher, error) { return &watcher{Exits: make(chan engine.Exit)}, nil }

func (*watcher) Watch(*serverRun, func(string) (string, bool), func()) {}
func (*watcher) Ended(*serverRun) bool                                 { return true }
func (*watcher) Close() error                                          { return nil }

func listenerPID(string) int { return 0 }

func openProcess(int) (*serverRun, error) {
	return nil, fmt.Errorf("the demo engine needs Linux or macOS: %w", errors.ErrUnsupported)
}

func detachProcess(*exec.Cmd) {}
