package postgrestest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Require returns the directory of PostgreSQL's binaries, installing them when run as root. Otherwise it skips the
// test, or fails it in CI, where a skip would hide missing coverage.
func Require(t testing.TB) string {
	t.Helper()
	if major := os.Getenv(MajorVariable); major != "" {
		return RequireMajor(t, major)
	}
	return requireBinaries(t, Binaries, "install-postgres")
}

// RequireMajor is Require for one major version.
func RequireMajor(t testing.TB, major string) string {
	t.Helper()
	return requireBinaries(t, func() (string, error) { return BinariesOf(major) }, "unpack-postgres", major)
}

// requireBinaries finds the binaries, and installs them with a script in deploy/ci if they are missing.
func requireBinaries(t testing.TB, find func() (string, error), script string, args ...string) string {
	t.Helper()
	dir, err := find()
	if err != nil {
		if err = install(t.Context(), script, args...); err == nil {
			dir, err = find()
		}
	}
	switch {
	case err == nil:
		return dir
	case os.Getenv("CI") != "":
		t.Fatalf("PostgreSQL is missing, and CI must not skip: %v", err)
	default:
		t.Skipf("PostgreSQL is missing: %v", err)
	}
	return ""
}

// install runs one of CI's PostgreSQL installation scripts.
func install(ctx context.Context, script string, args ...string) error {
	script = "deploy/ci/" + script
	if os.Geteuid() != 0 {
		return fmt.Errorf("only root can install it: run %s", script)
	}
	root, err := moduleRoot()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, filepath.Join(root, script), args...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return nil
}

// moduleRoot returns the nearest directory above with a go.mod.
func moduleRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", fmt.Errorf("no go.mod above the working directory")
		}
		dir = parent
	}
}
