package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/pflag"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// isInteractive reports whether a user can see a prompt and answer it.
func (r *runner) isInteractive() bool { return r.inTerminal && r.errTerminal }

const reasonHostOff = "HOST_OFF_NOT_CONFIRMED"

// withHostOffPrompt calls start. If the witness needs confirmation that a host is off, it prompts the user and calls
// start again. The user types the host's name, because "yes" is too easy to type without thinking.
func (r *runner) withHostOffPrompt(
	ctx context.Context, host string, confirmed *string, start func() (startedProcedure, error),
) (startedProcedure, error) {
	b, err := start()
	refusal, ok := errors.AsType[*client.RefusalError](err)
	if !ok || refusal.Reason != reasonHostOff || *confirmed != "" || !r.isInteractive() {
		return b, err
	}
	r.progress.printNote(refusal.Detail)
	*confirmed, err = r.promptHostOff(ctx, host)
	if err != nil {
		return b, err
	}
	return start()
}

// promptHostOff fails unless the user confirms that a host is off.
func (r *runner) promptHostOff(ctx context.Context, host string) (string, error) {
	return r.promptForHost(ctx,
		fmt.Sprintf("Is %s powered off, or isolated from its clients? If not, there will be "+
			"two primaries.\nType its name to confirm, or press Enter to cancel: ", host), host)
}

// promptForHost prints a question and fails unless the user types the host's name.
func (r *runner) promptForHost(ctx context.Context, question, host string) (string, error) {
	if err := r.progress.withLineCleared(func() error {
		_, err := fmt.Fprint(r.err, table.Wrap(question, 0, ""))
		return err
	}); err != nil {
		return "", err
	}
	type answer struct {
		text string
		err  error
	}
	answers := make(chan answer, 1)
	// A terminal read cannot be canceled. The goroutine leaks after an interrupt, but the program then exits.
	go func() {
		text, err := bufio.NewReader(r.in).ReadString('\n')
		answers <- answer{strings.TrimSpace(text), err}
	}()
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case a := <-answers:
		switch {
		case a.err != nil && !errors.Is(a.err, io.EOF):
			return "", fmt.Errorf("read the answer: %w", a.err)
		case a.text == host:
			return host, nil
		case a.text == "":
			return "", &declinedError{"not confirmed; nothing was changed"}
		default:
			return "", &declinedError{fmt.Sprintf("%q is not %s; nothing was changed", a.text, host)}
		}
	}
}

const reasonCriticalWarning, reasonWouldDiscard = "CRITICAL_WARNING", "WOULD_DISCARD"

func acceptDiscardFlag(flags *pflag.FlagSet, accept *bool) {
	flags.BoolVar(accept, "accept-discard", false, "go ahead even if unlogged rows or logical slots would be lost")
}

// acceptor is a request that can waive preconditions of a switchover.
type acceptor interface {
	GetAcceptWarnings() bool
	GetAcceptDiscard() bool
}

// blocks reports whether a precondition fails although q does not waive it.
func blocks(c *witnessv1.Precondition, q acceptor) bool {
	switch {
	case c.GetOk():
		return false
	case c.GetReason() == reasonCriticalWarning:
		return !q.GetAcceptWarnings()
	case c.GetReason() == reasonWouldDiscard:
		return !q.GetAcceptDiscard()
	}
	return true
}

func acceptWarningsFlag(flags *pflag.FlagSet, accept *bool) {
	flags.BoolVar(accept, "accept-warnings", false, "promote the mirror even if it reports a critical warning")
}

// withWarningPrompt calls start. If the witness refuses only because the mirror has a critical warning, it
// prompts the user and calls start again.
func (r *runner) withWarningPrompt(
	ctx context.Context, mirror string, accept *bool, start func() (startedProcedure, error),
) (startedProcedure, error) {
	b, err := start()
	refusal, ok := errors.AsType[*client.RefusalError](err)
	if !ok || refusal.Reason != reasonCriticalWarning || !r.isInteractive() {
		return b, err
	}
	if _, err := r.promptForHost(ctx,
		fmt.Sprintf("%s has a critical warning.\nType its name to promote it anyway, or press "+
			"Enter to cancel: ", mirror), mirror); err != nil {
		return b, err
	}
	*accept = true
	return start()
}
