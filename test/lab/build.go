package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// buildPrograms compiles the programs of this module.
func (f *Fleet) buildPrograms(ctx context.Context) (err error) {
	if f.opts.Clocks && (f.opts.Programs != "" || f.opts.sqlServer()) {
		return errors.New("clocks that step need programs that the fleet builds itself, and exclude SQL Server")
	}
	if !f.opts.Clocks && !f.opts.sqlServer() {
		f.bin = cmp.Or(f.bin, os.Getenv(ProgramsVariable))
	}
	if f.bin != "" {
		return nil
	}
	key := fmt.Sprint("programs", f.opts.Clocks, f.opts.sqlServer())
	f.bin, err = fillOnce(key, filepath.Join(f.dir, "bin"), func(dir string) error {
		f.logf("building programs")
		// The database's user runs some of them.
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o755)); err != nil {
			return err
		}
		switch {
		case f.opts.sqlServer():
			return Build(ctx, dir, "./cmd/...", "./test/fake/sqlservertest/fakesql")
		case f.opts.Clocks:
			overlay, err := clockOverlay(ctx, dir)
			if err := errors.Join(err, buildClockLibrary(ctx, dir)); err != nil {
				return err
			}
			return Build(ctx, dir, "-overlay", overlay, "./cmd/...")
		}
		return Build(ctx, dir)
	})
	f.clockLibrary = filepath.Join(f.bin, clockLibraryName)
	return err
}

// linkPrograms makes shared programs appear in the fleet's directory bin, where callers find those that it builds.
func (f *Fleet) linkPrograms() error {
	own := filepath.Join(f.dir, "bin")
	if f.opts.Programs != "" || f.bin == own {
		return nil
	}
	entries, err := os.ReadDir(f.bin)
	err = errors.Join(err, os.Mkdir(own, 0o755))
	for _, e := range entries {
		err = errors.Join(err, os.Symlink(filepath.Join(f.bin, e.Name()), filepath.Join(own, e.Name())))
	}
	return err
}

// ProgramsVariable is the environment variable with the default of [Options.Programs].
const ProgramsVariable = "WITNESS_TEST_PROGRAMS"

// SetPrograms installs another release for the next start of a node, a host's agent or "witnessctl". dir is as
// [Options.Programs]; "": the fleet's own.
func (f *Fleet) SetPrograms(name, dir string) { f.releases.Store(name, dir) }

// Program returns the path of a program as the named node or host has it installed.
func (f *Fleet) Program(name, program string) string {
	dir, _ := f.releases.LoadOrStore(name, "")
	return filepath.Join(cmp.Or(dir.(string), f.bin), program)
}

// Build compiles commands of this module, all below ./cmd if none is named, for Options.Programs.
func Build(ctx context.Context, dir string, args ...string) error {
	root, err := moduleRoot()
	if err != nil {
		return err
	}
	if len(args) == 0 {
		args = []string{"./cmd/..."}
	}
	// Linking is much faster without a debugger's tables, which stack traces do not need.
	cmd := exec.CommandContext(ctx, "go", append([]string{"build", "-ldflags=-s", "-o", dir + "/"}, args...)...)
	cmd.Dir = root
	return runCommand(cmd)
}

func moduleRoot() (string, error) {
	out, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("find module: %w", err)
	}
	return filepath.Dir(strings.TrimSpace(string(out))), nil
}
