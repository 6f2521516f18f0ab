//go:build linux

package datadir

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Suffixes of a clone beside the data directory. They are a stored format: after a crash, they show how far it got.
const (
	CloningSuffix = agentfile.Cloning // being written
	ClonedSuffix  = agentfile.Cloned  // complete and on disk, about to replace the data directory
)

// Source holds an engine's steps of [Clones.Replace], in their order.
type Source struct {
	// Remove deletes what an earlier clone has left in dir.
	Remove func(dir string) error
	// Reserve returns ErrNoSpace unless the clone fits beside the existing data.
	Reserve func(context.Context) error
	// Stop stops the server, if it is running.
	Stop func(context.Context) error
	// Copy creates dir and copies the primary into it. It removes dir if it fails.
	Copy func(ctx context.Context, dir string) error
	// Prepare makes dir durable and ready to start.
	Prepare func(ctx context.Context, dir string) error
	// CheckStopped returns [StartedError] if a server runs on the data directory.
	CheckStopped func() error
	// SaveOld moves the data directory aside, unless it is empty; see package datadir.
	SaveOld func(context.Context) error
}

// Replace replaces the data directory with a clone, for the given reason. The caller must have passed the discard gate
// (rule R28). The server keeps running if the clone is refused, because a lagging standby is better than none, and the
// data directory stays untouched until the clone is complete.
func (c Clones) Replace(ctx context.Context, why string, s Source) error {
	if mount, err := IsMountPoint(c.Dir); err != nil {
		return err
	} else if mount {
		return fmt.Errorf("clone %s: data_dir (%s) is a mount point, so a clone cannot replace it; set data_dir to a "+
			"subdirectory", c.Primary, c.Dir)
	}
	if err := c.May(why); err != nil {
		return err
	}
	c.Log.InfoContext(ctx, "clone begins", slog.String("primary", c.Primary), slog.String("why", why))
	dir := c.Dir + CloningSuffix
	whole := c.Dir + ClonedSuffix
	if err := errors.Join(s.Remove(dir), s.Remove(whole)); err != nil {
		return fmt.Errorf("remove an earlier clone: %w", err)
	}
	if err := s.Reserve(ctx); err != nil {
		return err
	}
	if err := s.Stop(ctx); err != nil {
		return err
	}
	ended := c.Begin(why)
	err := s.Copy(ctx, dir)
	ended(err)
	if err != nil {
		return c.describeFailure(err)
	}
	if err = c.install(ctx, dir, whole, s); err != nil {
		c.Trouble(err) // The operator sees only this while the next clone has to wait.
	}
	return err
}

// install prepares the copy in dir, and moves it to the data directory's place by way of the name whole.
func (c Clones) install(ctx context.Context, dir, whole string, s Source) error {
	if err := s.Prepare(ctx, dir); err != nil {
		return fmt.Errorf("clone %s: %w", c.Primary, err)
	}
	if err := Rename(dir, whole); err != nil {
		return err
	}
	c.recordRepair()                         // Before the swap, which the next agent process may have to complete.
	if err := s.CheckStopped(); err != nil { // The stop may be hours old.
		return err
	}
	if err := s.SaveOld(ctx); err != nil {
		return err
	}
	return Rename(whole, c.Dir)
}

// StartedError is the refusal to move a data directory from under a server.
func StartedError(pid int) error {
	return fmt.Errorf("cannot replace the data directory: a server was started on it (process %d); stop it", pid)
}

// ErrNoSpace means that a clone was refused or aborted for lack of disk space.
var ErrNoSpace = errors.New("no room for a clone")

// Headroom returns the bytes that a clone of the given size needs for logs and growth during the backup.
func Headroom(size int64) int64 {
	const least = 64 << 20
	return size/10 + least
}

// NoSpaceError describes a shortage. saved is the size of the directories that earlier rejoins saved, in bytes.
func (p Place) NoSpaceError(lacks *filesys.Shortage, saved int64) error {
	hint := "free some space"
	if saved > 0 {
		hint += fmt.Sprintf(": directories saved by earlier rejoins use %s (%s*)", engine.Bytes(saved), p.Dir+divergedInfix)
	}
	return fmt.Errorf("%w: it needs an additional %s in %s, but only %s are free; %s", ErrNoSpace,
		engine.Bytes(lacks.Need), lacks.Dir, engine.Bytes(lacks.Free), hint)
}
