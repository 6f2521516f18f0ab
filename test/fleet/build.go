package fleet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// buildPrograms compiles the programs of this module.
func (f *Fleet) buildPrograms(ctx context.Context) error {
	if f.opts.Clocks && (f.opts.Programs != "" || f.opts.Engine != "postgres" && f.opts.Engine != "mariadb") {
		return errors.New("clocks that step need programs that the fleet builds itself, and engine postgres or mariadb")
	}
	if f.opts.Programs != "" {
		return nil
	}
	f.logf("building programs")
	var args []string
	if f.opts.Clocks {
		overlay, err := f.buildClocks(ctx)
		if err != nil {
			return err
		}
		args = append(args, "-overlay", overlay)
	}
	args = append(args, "./cmd/...")
	if f.opts.sqlServer() {
		args = append(args, "./agent/engine/sqlserver/sqlservertest/fakesql")
	}
	return Build(ctx, f.bin, args...)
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
	cmd := exec.CommandContext(ctx, "go", append([]string{"build", "-o", dir + "/"}, args...)...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build programs: %w\n%s", err, out)
	}
	return nil
}

// buildClocks builds the support for stepped clocks, and returns the build overlay.
func (f *Fleet) buildClocks(ctx context.Context) (string, error) {
	dir := filepath.Join(f.dir, "clocks")
	err := os.MkdirAll(dir, 0o755)
	if err == nil {
		f.clockLibrary, err = clockLibrary(ctx, dir)
	}
	if err != nil {
		return "", err
	}
	return clockOverlay(ctx, dir)
}

func moduleRoot() (string, error) {
	out, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("find module: %w", err)
	}
	return filepath.Dir(strings.TrimSpace(string(out))), nil
}

// Install installs PostgreSQL or MariaDB if needed and logs its progress. Other engines' servers are built from
// this module.
func Install(ctx context.Context, engine string, log io.Writer) error {
	if engine != "postgres" && engine != "mariadb" {
		return nil
	}
	root, err := moduleRoot()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, filepath.Join(root, "deploy", "ci", "install-"+engine))
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("install %s (as root, or install Debian's packages yourself): %w", engine, err)
	}
	return nil
}
