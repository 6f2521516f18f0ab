package action

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

const pollInterval = 100 * time.Millisecond

// Run is a lab with its clients. Its actions overlap, but take turns: only one goroutine runs at a time, until it
// waits. The first step that fails cancels Ctx, after which nothing waits or asserts, so steps need no error handling.
type Run struct {
	Config  Config
	Lab     *lab.Lab
	Clients *lab.Clients
	List    []*lab.Client
	Ctx     context.Context
	Echo    io.Writer // gets the operator's commands and their output

	Figures  map[string]time.Duration
	Repaired time.Time // when the last repair ended
	Omitted  []string  // the steps that were skipped or refused, or missed their moment

	*watcher
	turn     sync.Mutex
	cancel   context.CancelCauseFunc
	dir      string
	timeline strings.Builder
	calls    []*Call   // the faults, commands and states that have started
	changed  time.Time // when the last of them started or was repaired
	claim    *check.Claim
	checked  []*lab.Host // set if the run ends without a repair: the hosts whose copies are checked

	heldOff  map[string]int    // by machine: the number of actions that keep its power off
	dropped  map[[2]string]int // by sender and receiver: the number of actions that drop that traffic
	onBoot   map[string][]func()
	setbacks []setback
	accepted []check.Permit // by the operator, on the advice of pair show
	snapshot *Call
	backup   string
	incident *incident // set by cold-data

	subscription *subscription // set by subscribe

	hasLoadTables bool

	impaired   *Call             // the last fault of the surroundings
	doubleLoss *check.DoubleLoss // what the lab has observed since it began
}

// Call is a step that is being run.
type Call struct {
	*Run
	Step
	lab.Site                 // its target
	Host     *lab.Host       // the first one of the target
	Prior    *witnessv1.Pair // as last seen before it began
	Err      error           // of its last command

	began, returned, ended, settled time.Time
	wasCalm, cutsLinks              bool
	undo                            []func()
	due                             bool // for its repair
	reverted                        *reversion
	damage                          *check.Damage
	cure                            func(*Call) // what an operator does to undo the damage; nil: only a clone can
}

// Start starts the lab and its clients. The caller has the turn, and must call Close.
func Start(ctx context.Context, config Config) (r *Run, err error) {
	r = &Run{
		Config: config, Echo: io.Discard, Figures: map[string]time.Duration{}, heldOff: map[string]int{},
		dropped: map[[2]string]int{}, onBoot: map[string][]func(){},
	}
	if r.dir, err = os.MkdirTemp("", "explore"); err != nil {
		return nil, err
	}
	if err = r.Config.locatePrograms(r.dir); err == nil {
		r.Lab, err = lab.StartLab(ctx, r.Config.Spec)
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(r.dir))
	}
	r.turn.Lock()
	r.Ctx, r.cancel = context.WithCancelCause(ctx)
	r.Must(r.Lab.Pair.Hosts[0].SyncDisk())
	r.watcher = watchPair(ctx, r.Lab.Nodes)
	r.AwaitPair("the leases of the first profile have expired", func(p *witnessv1.Pair) bool {
		return p.GetLongestLease().AsDuration() == p.GetPolicy().GetLease().AsDuration()
	})
	if r.List = config.listAllClients(r.Lab.Pair); config.ListClients != nil {
		r.List = config.ListClients(r.Lab.Pair)
	}
	if err = context.Cause(r.Ctx); err == nil {
		r.Clients, err = r.Lab.Pair.Run(ctx, r.Lab.Host(r.Seen().GetPrimary()), r.List)
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	r.AwaitCommit(nil, time.Now().Add(time.Second))
	return r, nil
}

// Close removes the lab, and returns the crashes that Check has not reported.
func (r *Run) Close() error {
	r.cancel(nil)
	r.repair("")
	if r.stopWatching(); r.Clients != nil {
		r.Clients.Stop()
	}
	return errors.Join(r.Lab.Finish(), os.RemoveAll(r.dir))
}

// Play runs the steps of a plan in order.
func (r *Run) Play(plan string, own ...Action) {
	steps, err := Parse(plan, own...)
	r.Must(err)
	for _, s := range steps {
		if r.Ctx.Err() != nil || s.Kind == Feature {
			continue
		}
		c := &Call{Run: r, Step: s, Site: r.resolve(s.Target), Prior: r.Seen(), began: time.Now(), wasCalm: r.isCalm()}
		if len(c.Hosts) > 0 {
			c.Host = c.Hosts[0]
		}
		switch {
		case c.canStart():
			r.Logf("%s %s", s.Text, strings.Join(listNames(c.Site), " "))
			c.launch()
		case r.Config.Drawn:
			r.recordOmission("skipped", s)
		default:
			r.Must(fmt.Errorf("the precondition of %s does not hold", s.Text))
		}
	}
}

func (r *Run) recordOmission(how string, s Step) {
	r.Logf("%s %s", how, s.Text)
	r.Omitted = append(r.Omitted, how+" "+s.Text)
}

func (c *Call) canStart() bool {
	names := listNames(c.Site)
	return c.Config.fits(c.Action) && (c.Target == "" || len(names) > 0) && (c.wasCalm || !c.Calm) &&
		(c.Uses == "" || !slices.ContainsFunc(names, func(name string) bool { return !c.isFree(name, c.Uses) })) &&
		(c.Can == nil || c.Can(c))
}

// launch returns when a command waits for the first time, and when any other action has started.
func (c *Call) launch() {
	start := func() {
		defer func() { // A panic would leave the lab's servers and mounts behind.
			if cause := recover(); cause != nil {
				c.Logf("%s", debug.Stack())
				c.Must(fmt.Errorf("step %s panicked; check its target: %v", c.Text, cause))
			}
			c.returned = time.Now()
		}()
		if c.Action.Start != nil {
			c.Action.Start(c)
		}
		if c.Kind == Command && c.wasRefused() {
			c.recordOmission("refused", c.Step)
		}
	}
	if c.Kind == Control {
		start()
		return
	}
	c.endClaim()
	if c.calls = append(c.calls, c); c.Kind != Command {
		start()
	}
	c.changed = time.Now()
	go func() { // It takes over the turn.
		defer c.turn.Unlock()
		if c.Kind == Command {
			start()
		}
		if c.Repair != nil || c.undo != nil {
			c.yieldUntil(func() bool { return c.due || c.Lasts > 0 && time.Since(c.returned) >= c.Lasts })
			c.Logf("repair %s", c.Text)
			if c.endClaim(); c.Repair != nil {
				c.Repair(c)
			}
			for _, undo := range slices.Backward(c.undo) {
				undo()
			}
			c.changed = time.Now()
		}
		c.ended = time.Now()
	}()
	c.turn.Lock()
}

// Defer adds a function to the repair.
func (c *Call) Defer(undo func()) { c.undo = append(c.undo, undo) }

func (r *Run) listActive() []*Call {
	return slices.DeleteFunc(slices.Clone(r.calls), func(c *Call) bool { return !c.ended.IsZero() })
}

// repair ends the actions whose text has the prefix. Commands come last, because their repairs need the witness.
func (r *Run) repair(prefix string) {
	for _, commands := range []bool{false, true} {
		for _, c := range r.calls {
			c.due = c.due || (c.Kind == Command) == commands && strings.HasPrefix(c.Text, prefix)
		}
		r.yieldUntil(func() bool { return !slices.ContainsFunc(r.listActive(), func(c *Call) bool { return c.due }) })
	}
	r.Repaired = time.Now()
}

// Yield lets other actions run during a call that blocks. That call must not touch the state of the run.
func (r *Run) Yield(block func()) {
	r.turn.Unlock()
	defer r.turn.Lock()
	block()
}

// yieldUntil waits for another action, even in a run that has failed.
func (r *Run) yieldUntil(done func() bool) {
	for !done() {
		r.Yield(func() { time.Sleep(10 * time.Millisecond) })
	}
}

// Sleep waits, and reports whether the run goes on.
func (r *Run) Sleep(d time.Duration) bool {
	r.Yield(func() { _ = clock.Sleep(r.Ctx, d) })
	return r.Ctx.Err() == nil
}

// Logf adds a line to the timeline.
func (r *Run) Logf(format string, args ...any) {
	fmt.Fprintln(&r.timeline, time.Now().UTC().Format(timeFormat), fmt.Sprintf(format, args...))
}

const timeFormat = "15:04:05.000"

// Must ends the run as inconclusive if the lab has failed.
func (r *Run) Must(errs ...error) {
	if err := errors.Join(errs...); err != nil {
		r.cancel(check.Finding{Class: check.Inconclusive, Text: err.Error()})
	}
}

// Expect records a finding unless ok is true, and lets the run go on.
func (r *Run) Expect(class check.Class, ok bool, format string, args ...any) {
	if !ok && r.Ctx.Err() == nil {
		r.Clients.Record(func(h *check.History) { h.Add(class, format, args...) })
	}
}

// Scale multiplies a time limit by the slack.
func (r *Run) Scale(limit time.Duration) time.Duration { return limit * time.Duration(r.Config.Slack) }

// Within reports whether done returns true before the timeout.
func (r *Run) Within(timeout time.Duration, done func() bool) bool {
	for began := time.Now(); r.Ctx.Err() == nil && time.Since(began) < timeout; r.Sleep(pollInterval) {
		if done() {
			return true
		}
	}
	return false
}

// Retry calls try until it succeeds, or ends the run with a failure of progress.
func (r *Run) Retry(goal string, try func() error) {
	var err error
	if timeout := r.Scale(30*time.Second) + 30*time.Second; !r.Within(timeout, func() bool {
		err = try()
		return err == nil
	}) {
		r.cancel(check.Finding{Class: check.Progress, Text: fmt.Sprintf("waited %v until %s: %v", timeout, goal, err)})
	}
}

// Await is Retry for a condition.
func (r *Run) Await(goal string, reached func() bool) {
	r.Retry(goal, func() error { return testenv.Want(reached(), "%s", formatReasons(r.Seen())) })
}

// AwaitPair is Retry for a condition on a state that the witness reports from now on.
func (r *Run) AwaitPair(goal string, reached func(*witnessv1.Pair) bool) {
	began := time.Now()
	r.Await(goal, func() bool { s := r.latest(); return s.asked.After(began) && reached(s.Pair) })
}

// AwaitCommit returns when a host, or any if it is nil, acknowledged its first commit that was sent after from.
func (r *Run) AwaitCommit(h *lab.Host, from time.Time) (at time.Time) {
	r.Await(cmp.Or(h, &lab.Host{Name: "a host"}).Name+" acknowledges a commit", func() bool {
		at = r.findCommit(h, from)
		return !at.IsZero()
	})
	return at
}

func (r *Run) findCommit(h *lab.Host, from time.Time) time.Time {
	for _, a := range r.ListCommits() {
		if a.Sent.After(from) && (h == nil || a.Host == h.Name) {
			return a.At
		}
	}
	return time.Time{}
}

// ListCommits returns the acknowledged commits in order.
func (r *Run) ListCommits() []lab.Answer {
	return slices.DeleteFunc(r.Clients.Answers(), func(a lab.Answer) bool { return a.Client.Work != lab.Commits })
}

// ReadEvents returns the events of the run so far.
func (r *Run) ReadEvents() (events []*witnessv1.Event) {
	r.Retry("the events are read", func() (err error) {
		r.Yield(func() { events, err = r.Clients.ReadEvents(r.Ctx) })
		return err
	})
	return events
}

// commandTimeout is when the operator interrupts a command. Its procedure goes on.
const commandTimeout = 30 * time.Second

// Ctl runs witnessctl and returns its output. It sets Err.
func (c *Call) Ctl(format string, args ...any) (out string) {
	ctx, cancel := context.WithTimeout(c.Ctx, c.Scale(commandTimeout))
	defer cancel()
	var err error
	line := fmt.Sprintf(format, args...)
	c.Yield(func() { out, err = c.Lab.Ctl(ctx, strings.Fields(line)...) })
	text := fmt.Sprintf("$ witnessctl %s\n   %s", line, strings.ReplaceAll(strings.TrimSpace(out), "\n", "\n   "))
	_, _ = fmt.Fprintln(c.Echo, text)
	c.Logf("%s", text)
	if c.Err = testenv.Want(err == nil, "%w: %s", err, text); exitCode(err) == exitUsage {
		c.Must(c.Err) // otherwise the action would silently test nothing
	}
	return out
}

// Check judges the run, which must have settled.
func (r *Run) Check(ctx context.Context) check.Result {
	if r.endClaim(); r.checked == nil {
		r.repair("")
	}
	permits := r.listPermits()
	r.checkSubscription(permits)
	_, _ = r.Clients.ReadEvents(ctx) // Clients.Check reports a failure
	r.Clients.Record(func(h *check.History) {
		if f, failed := errors.AsType[check.Finding](context.Cause(r.Ctx)); failed {
			h.Findings = append(h.Findings, f)
		}
		h.Permits, h.OldClone, h.AgentOutages = permits, r.hasOldClone(), r.listAgentOutages()
		if r.Config.Clocks { // an event has the time of the leader's clock
			for i := range h.Losses {
				h.Losses[i].At = h.Losses[i].At.Add(time.Since(h.Losses[i].At).Round(time.Hour))
			}
			for i := range h.Saves {
				h.Saves[i].At = h.Saves[i].At.Add(time.Since(h.Saves[i].At).Round(time.Hour))
			}
		}
	})
	return r.Clients.Check(ctx, r.checked...)
}

// SaveLogs keeps all logs, the history, and a timeline of the actions and the events.
func (r *Run) SaveLogs(ctx context.Context, dir string) error {
	shown, _ := r.Lab.Ctl(ctx, "pair", "show", lab.PairName) // an error is as informative
	events, _ := r.Clients.ReadEvents(ctx)
	text := fmt.Appendf(nil, "%+v\n\n%s\n%s\n", r.Config.Spec, &r.timeline, shown)
	for _, e := range events {
		text = fmt.Appendln(text, e.GetAt().AsTime().Format(timeFormat), e.GetKind(), e.GetCause())
	}
	return errors.Join(r.Lab.SaveLogs(dir, r.Lab.Pair), os.WriteFile(filepath.Join(dir, "timeline"), text, 0o644))
}

// aftermath is for how long an action still counts as going on, because the pair is reacting to it.
const aftermath = time.Second

// ListOverlaps returns the pairs of faults and commands that were going on together. Refused commands do not count.
func (r *Run) ListOverlaps() (pairs []string) {
	calls := slices.DeleteFunc(slices.Clone(r.calls), func(c *Call) bool {
		return c.Kind == State || c.Kind == Load || c.wasRefused()
	})
	for i, a := range calls {
		for _, b := range calls[i+1:] {
			if a.Name != b.Name && b.began.Before(a.ended.Add(aftermath)) {
				pairs = append(pairs, NamePair(a.Name, b.Name))
			}
		}
	}
	slices.Sort(pairs)
	return slices.Compact(pairs)
}

// NamePair returns the name of two actions that overlap.
func NamePair(a, b string) string { return min(a, b) + "&" + max(a, b) }
