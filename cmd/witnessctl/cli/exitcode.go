package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Exit codes. Scripts depend on them: a code is never given another meaning.
const (
	exitDone        = 0
	exitFailed      = 1
	exitUsage       = 2
	exitRefused     = 3
	exitUnreached   = 4
	exitNotDone     = 5
	exitInterrupted = 130
)

// exitCode explains a code.
type exitCode struct {
	code          int
	word, meaning string
}

func exitCodes() []exitCode {
	return []exitCode{
		{exitDone, "done", "the command succeeded"},
		{exitFailed, "failed", "an error in witnessctl, an internal error of the witness, or a declined prompt"},
		{exitUsage, "usage", "invalid command line or configuration; no request was sent"},
		{exitRefused, "refused", "the witness refused and nothing was changed; also: not ready (pair or cluster " +
			"explain --exit-code, pair drill), timed out (pair wait), rejected by a host (pair configure), a pair or " +
			"cluster would be down (what-if --exit-code)"},
		{exitUnreached, "not reached", "no node responded in time, the witness has no leader, or the result of a " +
			"procedure is unknown"},
		{exitNotDone, "not done", "the procedure or campaign failed, or a forced vote gave no quorum"},
		{exitInterrupted, "interrupted", "interrupted; a procedure that was started keeps running"},
	}
}

func exitCodesHelp() string {
	var b strings.Builder
	b.WriteString("Exit codes:\n")
	for _, c := range exitCodes() {
		fmt.Fprintf(&b, "  %3d  %-12s %s\n", c.code, c.word, c.meaning)
	}
	return b.String()
}

// declinedError means that the user did not confirm a prompt.
type declinedError struct{ text string }

func (e *declinedError) Error() string { return e.text }

// notDoneError means that a procedure or campaign failed.
type notDoneError struct{ outcome *witnessv1.Outcome }

func (e *notDoneError) Error() string { return view.OutcomeText(e.outcome) }

// watchLostError means that the command stopped watching a procedure or campaign, which keeps running.
type watchLostError struct {
	what, resumeCommand string // the procedure or campaign, and the command that resumes watching
	err                 error
}

func (e *watchLostError) Error() string {
	return e.what + " keeps running without this command; its result is unknown"
}
func (e *watchLostError) Unwrap() error { return e.err }

// notMemberError means that the responding node is not a member of a witness.
type notMemberError struct {
	node   string
	others []string // API addresses of the witness that removed it; nil if it was never a member
}

func (e *notMemberError) Error() string {
	if len(e.others) > 0 {
		return e.node + " was removed from the witness"
	}
	return e.node + " is not a member of a witness: it is waiting for node add"
}

func (e *notMemberError) remedy() string {
	if len(e.others) > 0 {
		return "stop witnessd on " + e.node + ", and use the other nodes: --endpoint " + strings.Join(e.others, ",")
	}
	return "start this node with an empty data directory, point --endpoint at a member of the witness, and run: " +
		"witnessctl node add " + e.node + "; if no member is left, see docs/on-call/restore-witness.md"
}

// notReadyError sets the exit code of a failed check or dry run whose result was already printed.
type notReadyError struct{}

func (notReadyError) Error() string { return "not ready" }

// reportError prints a command's error, if any, and returns the exit code.
func (r *runner) reportError(cmd *cobra.Command, err error) int {
	if err == nil {
		return exitDone
	}
	if errors.As(err, &notReadyError{}) {
		return exitRefused
	}
	e := classifyError(cmd, err)
	for _, c := range exitCodes() {
		if c.code == e.Code {
			e.Word = c.word
		}
	}
	if r.globals.json || r.globals.output == outputJSON || (r.settings != nil && r.settings.Output == outputJSON) {
		if line, err := json.Marshal(map[string]output.ErrorDocument{"error": e}); err == nil {
			r.printStderr("%s\n", line)
			return e.Code
		}
	}
	r.printStderr("%s: %s\n", e.Word, table.Clean(e.What))
	why := e.Why
	if e.Reason != "" {
		why += " (" + e.Reason + ")"
	}
	for _, line := range []struct{ name, text string }{{"why", why}, {"do", e.Do}} {
		if line.text != "" {
			r.printStderr("  %-4s %s\n", line.name+":", table.Clean(line.text))
		}
	}
	return e.Code
}

// printStderr ignores write errors, because there is nowhere left to report them.
func (r *runner) printStderr(format string, args ...any) {
	_, _ = fmt.Fprintf(r.err, format, args...)
}

// classifyError maps an error to an exit code, a cause and a remedy. It uses types and reason codes, never text.
func classifyError(cmd *cobra.Command, err error) output.ErrorDocument {
	e := output.ErrorDocument{Code: exitFailed, What: cmd.CommandPath(), Why: describeRPCError(err)}
	about := errorSubject{}
	if a, ok := errors.AsType[*commandError](err); ok {
		e.What, e.Why, e.Do, about = a.what, describeRPCError(a.err), rpcRemedy(a.err), a.about
	} else {
		err = cmdline.UsageErrorf("%v", err)
	}
	if wrong, ok := errors.AsType[*cmdline.UsageError](err); ok {
		e.Code = exitUsage
		e.Why = wrong.Text
		e.Do = cmp.Or(wrong.Remedy, "see "+cmd.CommandPath()+" --help")
		return e
	}
	if end, ok := errors.AsType[*notDoneError](err); ok {
		o := end.outcome
		e.Code = exitNotDone
		e.Why = cmp.Or(o.GetDetail(), "the witness gives no reason")
		e.Reason = o.GetReason()
		e.Do = about.remedyFor(o.GetReason(), cmd)
		return e
	}
	if back, ok := errors.AsType[*rolledBackError](err); ok {
		e.Code = exitRefused
		e.Why = back.why
		e.Do = "it was rolled back on both hosts; fix the cause and retry"
	}
	if late, ok := errors.AsType[*waitTimeoutError](err); ok {
		e.Code, e.Why, e.Do = exitRefused, late.Error(), about.defaultRemedy()
	}
	if r, ok := errors.AsType[*client.RefusalError](err); ok {
		e.Code = exitRefused
		e.Why = r.Detail
		e.Reason = r.Reason
		e.Metadata = r.Metadata
		about.Pair = cmp.Or(about.Pair, r.Metadata["pair"])
		e.Do = cmp.Or(about.suggestNames(), r.Remedy, about.remedyFor(r.Reason, cmd))
		if r.OutcomeUnknown {
			e.Why += "; an earlier attempt got no response and may have been accepted"
		}
	}
	if u, ok := errors.AsType[*client.UnavailableError](err); ok {
		e.Code, e.Why = exitUnreached, u.Error()
		e.Do = cmp.Or(u.Remedy(),
			"check --endpoint, "+envEndpoints+" or ~/.config/"+configName+", and whether the nodes are running")
		if u.NoLeader {
			e.Why = "the witness has no leader; " + e.Why
			e.Do = cmp.Or(u.Remedy(),
				"bring back nodes until a majority is up (see witnessctl status); "+about.noLeaderHint())
		}
		if u.OutcomeUnknown {
			e.Do = "check the state before you retry: " + about.showCommand() + "; " + e.Do
		}
	}
	if o, ok := errors.AsType[*notMemberError](err); ok {
		e.Code, e.Do = exitUnreached, o.remedy()
	}
	if i, ok := errors.AsType[*client.CanceledError](err); ok || errors.Is(err, context.Canceled) {
		e.Code = exitInterrupted
		e.Why = ""
		if ok && i.OutcomeUnknown {
			e.Why = "the request was sent, and it is not known whether it was accepted"
		}
	}
	if lost, ok := errors.AsType[*watchLostError](err); ok {
		return describeLostWatch(e, lost, err)
	}
	return e
}

// describeLostWatch amends the description of err, which ended the watch of a procedure that may still run.
func describeLostWatch(e output.ErrorDocument, lost *watchLostError, err error) output.ErrorDocument {
	if errors.Is(err, errWaitExpired) {
		e.Code = exitUnreached
		e.Why = errWaitExpired.Error()
	}
	if e.Code == exitRefused { // only the watch was refused, not the procedure
		e.Code = exitUnreached
	}
	if e.Why != "" {
		e.Why = "; " + e.Why
	}
	e.Why = lost.Error() + e.Why
	e.Do = "keep watching: " + lost.resumeCommand
	return e
}
