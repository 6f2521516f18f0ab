//go:build linux

package dbuser

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

// loginFilesTimeout leaves a round of readiness checks time for the others.
const loginFilesTimeout = time.Second

var errHung = errors.New("the disk does not respond")

// LoginFiles are the password file and certificates that a standby's server reads whenever it connects to its primary.
// The agent's own logins prove nothing about them: it caches their content, and may run as root.
type LoginFiles struct {
	user  User
	names []string

	lane    background.Lane
	current atomic.Pointer[string] // the file whose read began last
}

// NewLoginFiles returns the named files, which are read as u. Empty names are ignored.
func NewLoginFiles(u User, names ...string) *LoginFiles {
	return &LoginFiles{user: u, names: slices.DeleteFunc(names, func(name string) bool { return name == "" })}
}

// Read fails unless the server could read every file now.
func (f *LoginFiles) Read(ctx context.Context) error {
	if len(f.names) == 0 {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, loginFilesTimeout))
	defer cancel()
	err := f.lane.Do(limited, func() error { return f.user.Do(f.readAll) })
	if name := f.current.Load(); name != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("read %s: %w", *name, errHung)
	}
	return err
}

func (f *LoginFiles) readAll() (failed error) {
	for _, name := range f.names {
		f.current.Store(&name)
		_, err := os.ReadFile(name)
		failed = errors.Join(failed, err)
	}
	return failed
}

// CheckPromotion fails while reading a file hangs. A standby reconnects when it loses its primary, and cannot be
// promoted until that attempt has ended. It reads a password file even if the primary is gone, and certificates if the
// primary still accepts connections. A read that fails does no harm, because it ends the attempt.
func (f *LoginFiles) CheckPromotion(ctx context.Context) error {
	if err := f.Read(ctx); errors.Is(err, errHung) {
		return supervisor.WithRemedy(err, "repair that disk; if this warning then remains, restart the agent")
	}
	return ctx.Err()
}
