package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// defaultWaitTimeout is long enough to clone a small mirror, and short enough for an unattended script.
const defaultWaitTimeout = 10 * time.Minute

// confirmInterval is how often a pair that seems to be in the wanted state is read until its hosts have reported again.
const confirmInterval = 100 * time.Millisecond

// A wait prints a state only once it has lasted, because a healthy pair passes through states and errors that need no
// action. A pair that never stays in one state is printed at the longer interval.
const (
	lastingStateDelay = 5 * time.Second
	maxSilentInterval = 30 * time.Second
)

func (r *runner) pairWait() *cobra.Command {
	w := &pairWaiter{run: r}
	var allowMissing bool
	cmd := &cobra.Command{
		Use:   "wait NAME --armed|--serving|--site-armed|--host HOST",
		Short: "wait until a pair is armed or accepts writes",
		Long: `Wait until a pair accepts writes (--serving), or until it would also survive the loss of either host, as
"what-if" predicts it (--armed). Only reports that the hosts send after the wait has started count. States
that last 5 s are printed. A strict pair does not accept writes while its commits wait. If the witness
needs a database host for its quorum even with all nodes up, no wait can help: --armed then succeeds once
everything else holds, and prints "not ready".

--site-armed waits until the site standby would take over. --host waits until that replica could become the
mirror or, if it is delayed, until it replicates. If you give several conditions, all must hold.

The exit code is 0 on success, 3 on timeout, and 4 if the witness was unreachable at the end.`,
		Example: `  witnessctl pair create sales --host db1 --host db2 && witnessctl pair wait sales --armed --wait=1h
  witnessctl pair wait sales --armed --wait=1m || exit 1   # before the other host is restarted`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if r.waitTimeout <= 0 {
			return cmdline.UsageErrorf("--for %v must be positive", r.waitTimeout)
		}
		if cmd.Flags().Changed("host") && w.replica == "" {
			return cmdline.UsageErrorf("--host needs a host")
		}
		if allowMissing {
			return w.waitFromCreation(ctx, args[0], r.waitTimeout)
		}
		return w.wait(ctx, args[0], r.waitTimeout)
	})
	cmd.Flags().BoolVar(&allowMissing, "allow-missing", false, "also wait for a pair that has not been created yet")
	cmd.Flags().BoolVar(&w.armed, "armed", false, "wait until the pair accepts writes and would survive the loss of "+
		"either host")
	cmd.Flags().BoolVar(&w.serving, "serving", false, "wait until the pair accepts writes")
	cmd.Flags().BoolVar(&w.siteArmed, "site-armed", false, "wait until the pair would survive the loss of its site")
	cmd.Flags().StringVar(&w.replica, "host", "", "wait until the replica on this `host` has caught up")
	cmdline.DefineAlias(cmd.Flags(), "replica", "host")
	registerCompletion(cmd, "host", r.completeReplica)
	cmd.MarkFlagsOneRequired("armed", "serving", "site-armed", "host")
	wait := cmdline.DefineWait(cmd.Flags(), nil, defaultWaitTimeout, "wait until the conditions hold")
	olderForFlag(cmd.Flags(), &wait.Timeout)
	return cmd
}

// pairWaiter waits for a pair to reach a state.
type pairWaiter struct {
	run                         *runner
	replica                     string
	mayBePrimary                bool // the awaited host may turn out to be the primary, which then has to accept writes
	armed, serving, siteArmed   bool
	last                        *witnessv1.Pair // nil until the first response
	firstResponse, lastResponse time.Time       // times of the first and the latest response
	polled                      bool
	state, shown                string    // view.ChangeKey of the latest state, and of the last one printed
	stateChanged, printed       time.Time // printed is zero until the wait is announced
	// isOutdated selects the states that are not printed as progress; nil: none.
	isOutdated func(*witnessv1.Pair) bool
	elapsed    time.Duration // the part of the limit that was used before the wait
}

// waitTimeoutError means that a pair did not reach a state in time.
type waitTimeoutError struct{ what, why string }

func (e *waitTimeoutError) Error() string { return e.what + ": " + e.why }

// waitFromCreation is wait for a pair that something else is about to create.
func (w *pairWaiter) waitFromCreation(ctx context.Context, name string, limit time.Duration) error {
	began := clock.Now()
	_, err := retryWhileRefused(ctx, "UNKNOWN_PAIR", limit, func() (*struct{}, error) {
		w.elapsed = clock.Since(began)
		return nil, w.wait(ctx, name, limit)
	})
	return err
}

func (w *pairWaiter) wait(ctx context.Context, name string, limit time.Duration) error {
	nodes, err := w.run.apiClient()
	if err != nil {
		return err
	}
	until, cancel := context.WithTimeout(ctx, max(limit-w.elapsed, min(limit, time.Second))) // time for one response
	defer cancel()
	err = client.Watch(until, nodes, client.WatchOptions{IdleTimeout: pairsIdleTimeout},
		client.Stream[witnessv1.WatchPairsResponse]{
			Open:   adminStream(witnessv1.AdminServiceClient.WatchPairs, &witnessv1.WatchPairsRequest{Pair: name}),
			Handle: func(m *witnessv1.WatchPairsResponse) (bool, error) { return w.handleUpdate(until, m) },
		})
	switch {
	case err == nil:
		line := func(view.View) string { return w.describeState() + "\n" }
		return w.run.printResponse(&witnessv1.GetPairResponse{Pair: w.last}, line)
	case ctx.Err() != nil || !errors.Is(until.Err(), context.DeadlineExceeded):
		return err
	case w.last == nil || clock.Since(w.lastResponse) > pairsIdleTimeout:
		if u, ok := errors.AsType[*client.UnavailableError](nodes.LastError()); ok && u.NoLeader {
			return u
		}
		why := "no answer at the end of the wait; " +
			cmp.Or(lastRPCError(nodes), "it may have no leader, which witnessctl status shows")
		return &client.UnavailableError{Attempts: []client.Attempt{{Endpoint: "the witness", Detail: why}}}
	default:
		return &waitTimeoutError{what: fmt.Sprintf("not %s within %s", w.wantedState(), view.Duration(limit)),
			why: w.describeState()}
	}
}

// wantedState names the awaited state.
func (w *pairWaiter) wantedState() string {
	var names []string
	add := func(wanted bool, name string) {
		if wanted {
			names = append(names, name)
		}
	}
	add(w.armed, "armed")
	add(w.serving, "serving")
	add(w.siteArmed, "site-armed")
	add(w.replica != "", "caught up")
	return strings.Join(names, " and ")
}

// describeState describes the replica if only that is awaited, and otherwise the pair.
func (w *pairWaiter) describeState() string {
	if w.armed || w.serving || w.siteArmed {
		return view.Line(w.last)
	}
	return view.ReplicaLine(w.last, w.replica)
}

// findObstacle returns why waiting is pointless, or "".
func (w *pairWaiter) findObstacle() string {
	switch {
	case w.last.GetAsOf().GetStale():
	case w.replica != "" && (!hasHost(w.last, w.replica) || (w.replica == w.last.GetPrimary() && !w.mayBePrimary)):
		return w.replica + " is not a replica of " + w.last.GetName()
	case w.siteArmed && w.last.GetPolicy().GetSiteFailover().AsDuration() == 0:
		return "site failover is off"
	case w.armed && view.NeedsRelease(w.last):
		return "the mirror is synchronized, but with its policy strict, the loss of the primary's host waits for an operator"
	}
	return ""
}

// handleUpdate reports whether the wait is over, and otherwise prints progress.
func (w *pairWaiter) handleUpdate(ctx context.Context, m *witnessv1.WatchPairsResponse) (done bool, err error) {
	view.SetAsOf(m.GetPairs(), m.GetAsOf())
	w.lastResponse = clock.Now()
	if w.firstResponse.IsZero() {
		w.firstResponse = w.lastResponse
	}
	if len(m.GetRemoved()) > 0 {
		return true, &waitTimeoutError{what: "not " + w.wantedState(), why: "the pair was removed"}
	}
	for _, p := range m.GetPairs() {
		w.last = p
		if why := w.findObstacle(); why != "" {
			return true, &waitTimeoutError{what: "not " + w.wantedState(), why: why}
		}
		if w.confirmState(ctx) {
			return true, nil
		}
	}
	if w.last != nil && ctx.Err() == nil && (w.isOutdated == nil || !w.isOutdated(w.last)) {
		w.printProgress()
	}
	return false, nil
}

// printProgress announces the wait, and then prints each state that lasts. The watch calls it every second.
func (w *pairWaiter) printProgress() {
	now := clock.Now()
	if state := view.ChangeKey(w.last); state != w.state {
		w.state = state
		w.stateChanged = now
	}
	lasts := now.Sub(w.stateChanged) >= lastingStateDelay
	switch {
	case w.printed.IsZero():
		w.printed = now
		w.run.progress.printNote(w.last.GetName() + ": waiting until " + w.wantedState())
	case w.state != w.shown && (lasts || now.Sub(w.printed) >= maxSilentInterval):
		w.shown = w.state
		w.printed = now
		w.run.progress.printNote(w.describeState())
	}
}

// confirmState reports whether reports newer than the wait show the wanted state. An older report may be the last from
// a host that has just died. It polls, because the watch sends reports only once a second.
func (w *pairWaiter) confirmState(ctx context.Context) bool {
	// Messages of the watch queue up while it polls, and then seem newer than they are.
	for current := !w.polled; w.hasWantedState(); current = true {
		if current && !slices.ContainsFunc(view.AllHosts(w.last), w.predatesWait) {
			return true
		}
		if clock.Sleep(ctx, confirmInterval) != nil {
			return false
		}
		asked := clock.Now()
		a, err := w.run.getPair(ctx, w.last.GetId(), false)
		if err != nil {
			return false // the watch continues and reports the error
		}
		w.last = a.GetPair()
		w.lastResponse = asked
		w.polled = true
	}
	return false
}

func (w *pairWaiter) hasWantedState() bool {
	return (!w.armed || view.Settled(w.last)) && (!w.serving || view.Serves(w.last)) &&
		(!w.siteArmed || (w.last.GetSiteFailoverReady() && view.Serves(w.last))) &&
		(w.replica == "" || view.CaughtUp(w.last, w.replica) ||
			(w.mayBePrimary && w.replica == w.last.GetPrimary() && view.Serves(w.last)))
}

// predatesWait reports whether a report that the wanted state rests on is older than the wait.
func (w *pairWaiter) predatesWait(h *witnessv1.HostState) bool {
	host := h.GetHost()
	needed := host == w.last.GetPrimary() || host == w.replica || (w.armed && host == w.last.GetMirror()) ||
		(w.siteArmed && host == w.last.GetSiteStandby())
	return needed && h.GetAge().AsDuration() > w.lastResponse.Sub(w.firstResponse)
}
