package main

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
)

// canAsk says whether somebody is there who sees a question and can answer it.
func (r *run) canAsk() bool { return r.inTerminal && r.errTerminal }

const reasonHostOff = "HOST_OFF_NOT_CONFIRMED"

// statingOff asks the witness. If it refuses only because nobody has stated that a host is off, and somebody is there
// to, he types its name, for "yes" is typed too easily at night, and the witness is asked again.
func (r *run) statingOff(ctx context.Context, host string, stated *string, ask func() (begun, error)) (begun, error) {
	b, err := ask()
	refusal, ok := errors.AsType[*client.RefusalError](err)
	if !ok || refusal.Reason != reasonHostOff || *stated != "" || !r.canAsk() {
		return b, err
	}
	r.progress.say(refusal.Detail)
	*stated, err = r.typed(ctx, fmt.Sprintf("Is %s off, or cut from its clients? "+
		"If it is not, there will be two primaries.\n"+
		"Type its name to state that it is, or nothing to leave things as they are: ", host), host)
	if err != nil {
		return b, err
	}
	return ask()
}

// typed asks for a host's name on the terminal.
func (r *run) typed(ctx context.Context, question, host string) (string, error) {
	if err := r.progress.around(func() error {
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
	// Reading a terminal cannot be interrupted. If it must be, the program ends soon after.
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
			return "", &declined{"not confirmed; nothing was changed"}
		default:
			return "", &declined{fmt.Sprintf("%q is not %s; nothing was changed", a.text, host)}
		}
	}
}

const reasonCriticalWarning = "CRITICAL_WARNING"

func acceptWarningsFlag(flags *pflag.FlagSet, accept *bool) {
	flags.BoolVar(accept, "accept-warnings", false, "make the mirror primary although it reports a critical warning")
}

// acceptingWarnings asks the witness. If it refuses only because the mirror has a critical warning, a user at a
// terminal can confirm, and the witness is asked again.
func (r *run) acceptingWarnings(
	ctx context.Context, mirror string, accept *bool, ask func() (begun, error),
) (begun, error) {
	b, err := ask()
	refusal, ok := errors.AsType[*client.RefusalError](err)
	if !ok || refusal.Reason != reasonCriticalWarning || !r.canAsk() {
		return b, err
	}
	if _, err := r.typed(ctx, fmt.Sprintf("%s has a critical warning.\n"+
		"Type its name to make it primary anyway, or nothing to leave things as they are: ", mirror), mirror); err != nil {
		return b, err
	}
	*accept = true
	return ask()
}
