package lab

import (
	"context"
	_ "embed" // for the embedded clock sources
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// steppedClock is the wall-clock offset of one host or node. Time namespaces do not cover the wall clock, so
// processes add an offset from a file: Go programs through a patched standard library, databases through
// LD_PRELOAD. The file is memory-mapped, so a step reaches all processes at once. Kernel timestamps, such as file
// times, are unaffected.
type steppedClock struct{ path string }

const clockVariable = "FLEET_CLOCK"

// newClock creates the file, which database users must be able to read.
func newClock(path string) (*steppedClock, error) {
	c := &steppedClock{path: path}
	if err := os.WriteFile(path, make([]byte, 8), 0o644); err != nil {
		return nil, fmt.Errorf("create a clock: %w", err)
	}
	return c, nil
}

// env returns the environment that makes a Go program use this clock.
func (c *steppedClock) env() []string {
	if c == nil {
		return nil
	}
	return []string{clockVariable + "=" + c.path}
}

// readOffset returns the current offset.
func (c *steppedClock) readOffset() time.Duration {
	raw, err := os.ReadFile(c.path)
	if err != nil || len(raw) != 8 {
		return 0
	}
	return time.Duration(binary.NativeEndian.Uint64(raw))
}

// addOffset writes eight bytes in place: a reader sees the old value or the new one.
func (c *steppedClock) addOffset(d time.Duration) error {
	if c == nil {
		return errors.New("step clock: the fleet was started without Options.Clocks")
	}
	f, err := os.OpenFile(c.path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("step clock: %w", err)
	}
	_, err = f.Write(binary.NativeEndian.AppendUint64(nil, uint64(c.readOffset()+d)))
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("step clock: %w", err)
	}
	return nil
}

// StepClock steps the wall clock of the host's agent and database by d, at once, while they run. Steps add up: to
// undo one, step back. The offset survives a reboot. The host's log uses timestamps from its own clock. It needs
// Options.Clocks.
func (h *Host) StepClock(d time.Duration) error { return h.clock.addOffset(d) }

// StepClock steps the wall clock of the node by d, like [Host.StepClock].
func (n *Node) StepClock(d time.Duration) error { return n.clock.addOffset(d) }

//go:embed preload/time.go.txt
var steppedTime string

//go:embed preload/clock.c
var steppedLibc []byte

// clockOverlay writes a `go build -overlay` file that patches package time to add the offset.
func clockOverlay(ctx context.Context, dir string) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("find Go's own source: %w", err)
	}
	source := filepath.Join(strings.TrimSpace(string(out)), "src", "time")
	text, err := os.ReadFile(filepath.Join(source, "time.go"))
	if err != nil {
		return "", fmt.Errorf("read package time: %w", err)
	}
	const (
		head = "func Now() Time {\n\tsec, nsec, mono := runtimeNow()\n"
		more = "\tsec, nsec = stepWall(sec, nsec)\n"
	)
	if strings.Count(string(text), head) != 1 {
		return "", fmt.Errorf("step clocks: time.Now in %s has changed: adapt the fleet's clockOverlay to this version "+
			"of Go", source)
	}
	files := map[string]string{
		"time.go":    strings.Replace(string(text), head, head+more, 1),
		"stepped.go": steppedTime,
	}
	replace := map[string]string{}
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			return "", err
		}
		replace[filepath.Join(source, name)] = path
	}
	raw, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, raw, 0o644)
}

const clockLibraryName = "clock.so"

// buildClockLibrary builds the library for non-Go programs.
func buildClockLibrary(ctx context.Context, dir string) error {
	source, library := filepath.Join(dir, "clock.c"), filepath.Join(dir, clockLibraryName)
	if err := os.WriteFile(source, steppedLibc, 0o644); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "cc", "-shared", "-fPIC", "-O2", "-Wall", "-Werror", "-o", library, source, "-ldl")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the library that steps a database's clock (install a C compiler): %w: %s", err, out)
	}
	return os.Chmod(library, 0o755)
}

// steppedServer runs a database's server with the clock of one host. The shell execs the server, with the same
// pid and the server's own name, by which the agent and the server's children identify it.
const steppedServer = `#!/bin/sh
export %s='%s' LD_PRELOAD='%s'
exec '%s' "$@"
`

// steppedPrograms links the binaries that match the patterns into dir, wrapping the server to use the host's
// clock.
func (c *steppedClock) steppedPrograms(dir, server, library string, patterns ...string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, pattern := range patterns {
		programs, err := filepath.Glob(pattern)
		if err != nil {
			return err
		}
		for _, theirs := range programs {
			own := filepath.Join(dir, filepath.Base(theirs))
			if filepath.Base(theirs) == server {
				err = os.WriteFile(own, fmt.Appendf(nil, steppedServer, clockVariable, c.path, library, theirs), 0o755)
			} else {
				err = os.Symlink(theirs, own)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
