package cli

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/pflag"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const waitUsage = "wait until it has finished"

// waitFlag defines --wait for a command that waits without a limit by default.
func waitFlag(flags *pflag.FlagSet, noWait *bool) {
	cmdline.DefineWait(flags, noWait, 0, waitUsage)
	olderNoWaitFlag(flags, noWait)
}

func olderNoWaitFlag(flags *pflag.FlagSet, noWait *bool) {
	flags.BoolVar(noWait, "no-wait", false, "")
	cmdline.MarkOlder(flags, "no-wait", "--wait=false")
}

func olderForFlag(flags *pflag.FlagSet, timeout *time.Duration) {
	flags.DurationVar(timeout, "for", *timeout, "")
	cmdline.MarkOlder(flags, "for", "--wait=DURATION")
}

var errWaitExpired = errors.New("it did not finish within the time of --wait")

// limitWait runs watch, and ends it after the duration of --wait. That never ends the operation itself, so the error
// names it as what, with the command that resumes watching.
func (r *runner) limitWait(ctx context.Context, what, resumeCommand string, watch func(context.Context) error) error {
	if r.waitTimeout == 0 {
		return watch(ctx)
	}
	// Not a deadline, which gRPC would send to the node: the node's error could then arrive before ctx has a cause.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		if clock.Sleep(ctx, r.waitTimeout) == nil {
			cancel(errWaitExpired)
		}
	}()
	err := watch(ctx)
	_, failed := errors.AsType[*notDoneError](err)
	if err != nil && !failed && errors.Is(context.Cause(ctx), errWaitExpired) {
		return &watchLostError{what: what, resumeCommand: resumeCommand, err: errWaitExpired}
	}
	return err
}
