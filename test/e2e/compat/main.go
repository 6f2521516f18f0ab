// Compat checks that the working tree can replace a release. It builds both, compares their commands, flags,
// configuration keys and metrics, and upgrades a running witness and PostgreSQL pair while clients write. Run it as
// root from the root of a clone that has the releases' commits: make compat.
//
// The schemas and the Go API have cheaper checks, which CI runs: make breaking and make go-api.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/test/internal/report"
)

func main() {
	to := flag.String("to", "", "the `commit` to upgrade to (default: the working tree)")
	flag.Parse()
	if flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "usage: compat [-to COMMIT] RELEASED_COMMIT...")
		os.Exit(2)
	}
	report.Main(func(ctx context.Context) (report.Verdict, error) { return report.Passed, run(ctx, flag.Args(), *to) })
}

func run(ctx context.Context, commits []string, to string) error {
	dir, err := os.MkdirTemp("", "compat")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if err := os.Chmod(dir, 0o755); err != nil { // PostgreSQL's user runs the agent's helper commands
		return err
	}
	next, err := buildRelease(ctx, to, filepath.Join(dir, "next"))
	if err != nil {
		return err
	}
	var errs []error
	for i, commit := range commits {
		old, err := buildRelease(ctx, commit, filepath.Join(dir, fmt.Sprint("old", i)))
		if err == nil {
			err = errors.Join(compareInterfaces(ctx, old, next), checkUpgrade(ctx, old, next))
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("from %s:\n%w", commit, err))
		}
	}
	return errors.Join(errs...)
}
