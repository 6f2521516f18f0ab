// Compat checks that the working tree can replace a release. It builds both, compares their commands, flags,
// configuration keys and metrics, and upgrades a running witness and PostgreSQL pair while clients write. Run it as
// root from the root of a clone that has the release's commit: make compat.
//
// The schemas have a cheaper check, which CI runs: make breaking.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/test/report"
)

func main() {
	to := flag.String("to", "", "the `commit` to upgrade to (default: the working tree)")
	flag.Parse()
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: compat [-to COMMIT] RELEASED_COMMIT")
		os.Exit(2)
	}
	report.Main(func(ctx context.Context) (report.Verdict, error) { return report.Passed, run(ctx, flag.Arg(0), *to) })
}

func run(ctx context.Context, from, to string) error {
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
	old, err := buildRelease(ctx, from, filepath.Join(dir, "old"))
	if err != nil {
		return err
	}
	return errors.Join(compareInterfaces(ctx, old, next), checkUpgrade(ctx, old, next))
}
