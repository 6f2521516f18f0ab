package report

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
)

// Main runs a suite and exits with its verdict. An error is a failure, unless an interrupt has caused it.
func Main(run func(context.Context) (Verdict, error)) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	verdict, err := run(ctx)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		verdict = Failed
	}
	if ctx.Err() != nil && (err != nil || verdict == Passed) {
		verdict = Inconclusive
	}
	stop()
	os.Exit(int(verdict))
}

// VerdictOfChild returns the verdict of a process that has run [Main], from the error of waiting for it.
func VerdictOfChild(err error) (Verdict, error) {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && Verdict(exit.ExitCode()).String() != "" {
		return Verdict(exit.ExitCode()), nil
	}
	return Passed, err
}

// SeedUsage describes a flag whose value goes to [Store.ChooseSeed].
const SeedUsage = "seed of the random choices (default: that of the resumed results, or a fresh one)"

// ChooseSeed prints and returns the requested seed or, if that is 0, the one of the last record, or else a fresh one.
func (s *Store) ChooseSeed(seed uint64) uint64 {
	if all := s.All(); len(all) > 0 {
		seed = cmp.Or(seed, all[len(all)-1].Seed)
	}
	seed = cmp.Or(seed, 1+rand.Uint64N(1e9))
	fmt.Println("seed", seed)
	return seed
}
