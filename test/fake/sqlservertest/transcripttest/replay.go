// Package transcripttest replays a transcript against fake SQL Server instances and reports where they answer
// differently.
//
// The fakes get the recorded names, versions, editions and switches. Statements are sent at the recorded pace, with
// endpoint addresses, certificates and GUIDs replaced by the fakes' own. Compared are:
//   - the name and type of every column;
//   - the outcome and error numbers of every command, except a refusal that a retry got past, and a background write
//     or lease renewal that was refused or raced with a change;
//   - the rows of each query's last answer before the next change, unless it shows a passing state such as
//     RECOVERING. The fake must reach them eventually. Where statements ran side by side, only answers that had settled
//     count; elsewhere the fake may be ahead of one that had not.
//
// GUIDs and start times must correspond one to one. Of LSNs, other times and measurements, only whether they are NULL
// is compared. Error messages and the order of rows are not.
package transcripttest

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/transcript"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
)

const (
	defaultTimeout = 15 * time.Second
	pollInterval   = 20 * time.Millisecond
	// lookahead is how far ahead a wait looks for a lease renewal that it would hold up.
	lookahead = 5 * time.Second
)

// Options configure a replay.
type Options struct {
	// Fake holds the options of every fake that the transcript does not set. Dir must be an empty directory.
	Fake sqlservertest.Options
	// Timeout is how much longer than the recorded server the fake may take to reach an answer; 0 is 15 s.
	Timeout time.Duration
	// Limit ends the replay after that many differences; 0 is none.
	Limit int
}

// Difference is a response of the fake that differs from the recorded one.
type Difference struct {
	Entry    int // counted from 1
	Step     string
	Instance string // its name
	Text     string
	What     string
}

func (d Difference) String() string {
	return fmt.Sprintf("entry %d, step %q, on %s: %s\n\t%.300s",
		d.Entry, d.Step, d.Instance, d.What, strings.Join(strings.Fields(d.Text), " "))
}

type replay struct {
	entries  []transcript.Entry
	actions  []action
	servers  *servers
	comparer *comparer
	timeout  time.Duration

	sending     sync.WaitGroup
	answers     map[int]chan transcript.Entry // of the commands under way, by entry
	differences []Difference
}

// Replay runs a transcript against new fakes. An error means that it could not be replayed. Differences that follow a
// command with a different outcome may only be its consequences.
func Replay(ctx context.Context, t transcript.Transcript, o Options) ([]Difference, error) {
	all, err := startServers(ctx, t, o.Fake)
	if err != nil {
		return nil, err
	}
	defer all.close()
	r := &replay{
		entries: t.Entries, actions: planActions(t.Entries), servers: all, comparer: newComparer(all.translateAddresses),
		timeout: cmp.Or(o.Timeout, defaultTimeout), answers: map[int]chan transcript.Entry{},
	}
	if len(r.actions) == 0 {
		return nil, fmt.Errorf("none of the transcript's %d entries can be replayed", len(t.Entries))
	}
	ctx, cancel := context.WithCancel(ctx)
	defer r.sending.Wait()
	defer cancel()
	// origin is when the recording would have begun; it moves on when the fake is slower than the recorded server.
	origin := clock.Now().Add(-r.actions[0].at)
	for n, a := range r.actions {
		if early := origin.Add(a.at).Sub(clock.Now()); early < 0 {
			origin = origin.Add(-early)
		} else if a.kind != actionAwait {
			if err := clock.Sleep(ctx, early); err != nil {
				return r.differences, err
			}
		}
		if err := r.performAction(ctx, n); err != nil {
			return r.differences, fmt.Errorf("replay entry %d: %w", a.entry+1, err)
		}
		if o.Limit > 0 && len(r.differences) >= o.Limit {
			break
		}
	}
	return r.differences, ctx.Err()
}

func (r *replay) performAction(ctx context.Context, n int) error {
	a := r.actions[n]
	e := r.entries[a.entry]
	s, known := r.servers.byAddress[e.Instance]
	switch {
	case !known:
		return fmt.Errorf("the transcript does not describe the instance %s", e.Instance)
	case a.kind == actionEvent:
		return r.servers.applyEvent(ctx, s, e.Event)
	case a.kind == actionAwait:
		r.await(a, s)
		return nil
	}
	// A server that answered was running, also if nothing recorded its start: containers restart by themselves.
	if !isUnanswered(e) && a.required && !a.background {
		if err := s.ensureRunning(ctx); err != nil {
			return err
		}
	}
	if a.kind == actionQuery {
		r.replayQuery(ctx, n, s)
	} else {
		r.sendCommand(ctx, a, s)
	}
	return nil
}

func (r *replay) isReported(e transcript.Entry, what string) bool {
	return slices.ContainsFunc(r.differences, func(d Difference) bool { return d.Text == e.Text && d.What == what })
}

func (r *replay) reportDifference(a action, s *server, what string) {
	e := r.entries[a.entry]
	if what != "" && !r.isReported(e, what) {
		r.differences = append(r.differences, Difference{a.entry + 1, e.Step, s.Name(), e.Text, what})
	}
}

func (r *replay) statementText(s *server, e transcript.Entry) string {
	return r.comparer.substituteIDs(r.servers.translateStatement(s, e.Text))
}

// sendCommand starts a command. A refusal has no effect, so the command is repeated until the fake has caught up.
func (r *replay) sendCommand(ctx context.Context, a action, s *server) {
	e := r.entries[a.entry]
	text, timeout := r.statementText(s, e), fromMicros(e.End-e.Start)
	certain := a.required && !isUnanswered(e)
	if !isUnanswered(e) {
		timeout += r.timeout
	}
	if !certain && e.IsWrite() {
		for _, literal := range regexp.MustCompile(`'([^']*)'`).FindAllStringSubmatch(e.Text, -1) {
			r.comparer.uncertain[literal[1]] = true
		}
	}
	if isShutdown(e) {
		timeout = r.timeout
	}
	if strings.Contains(e.Text, "DROP LOGIN") {
		s.disconnect() // A transcript does not show when a connection was closed.
	}
	answer := make(chan transcript.Entry, 1)
	r.answers[a.entry] = answer
	r.sending.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		got := s.send(ctx, e.Login, text, e.Params)
		for certain && compareOutcome(e, got) != "" && got.Error != nil && (isUnsent(got) || !isUnanswered(got)) {
			if clock.Sleep(ctx, pollInterval) != nil {
				break
			}
			if again := s.send(ctx, e.Login, text, e.Params); ctx.Err() == nil {
				got = again
			}
		}
		answer <- got
	})
}

func isShutdown(e transcript.Entry) bool { return strings.HasPrefix(e.Text, "SHUTDOWN") }

func (r *replay) await(a action, s *server) {
	e, got := r.entries[a.entry], <-r.answers[a.entry]
	delete(r.answers, a.entry)
	switch {
	case isShutdown(e): // Whether the answer gets out before the process ends is a race.
		s.Crash()
	case a.required:
		r.reportDifference(a, s, compareOutcome(e, got))
	}
}

// replayQuery repeats a query until the fake gives the recorded answer, or sends it once if that answer is not
// required.
func (r *replay) replayQuery(ctx context.Context, n int, s *server) {
	a := r.actions[n]
	e := r.entries[a.entry]
	ctx, cancel := context.WithTimeout(ctx, r.timeout+a.sinceChange.Abs())
	defer cancel()
	got := s.send(ctx, e.Login, r.statementText(s, e), e.Params)
	for {
		what := compareOutcome(e, got)
		if what == "" && e.Error == nil {
			for _, column := range compareColumns(e, got) {
				r.reportDifference(a, s, column)
			}
			what = r.comparer.compareRows(e, got, a.leeway)
		}
		if what == "" || !a.required || r.isReported(e, what) {
			return // A difference that is known is not waited for again.
		}
		if clock.Sleep(ctx, pollInterval) != nil {
			r.reportDifference(a, s, what)
			return
		}
		r.renewLeases(ctx, n)
		if again := s.send(ctx, e.Login, r.statementText(s, e), e.Params); ctx.Err() == nil {
			got = again
		}
	}
}

// renewLeases sends the next lease renewals early, so that a lease does not run out because the replay waits.
func (r *replay) renewLeases(ctx context.Context, n int) {
	sent := map[string]bool{}
	for _, a := range r.actions[n+1:] {
		e := r.entries[a.entry]
		if a.at-r.actions[n].at > lookahead || a.kind == actionEvent || a.kind == actionSend && !a.background {
			return
		}
		if s := r.servers.byAddress[e.Instance]; s != nil && a.kind == actionSend && !e.IsWrite() && !sent[e.Key()] {
			sent[e.Key()] = true
			s.send(ctx, e.Login, r.statementText(s, e), e.Params)
		}
	}
}
