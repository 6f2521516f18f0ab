package pair

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Hook is the result of a command that an agent ran on a role change.
type Hook struct {
	Sequence uint64 // increases with each hook during one start of the agent
	Event    string // what happened: primary, mirror, fenced
	Epoch    protocol.Epoch
	Command  string // the first word of the command line
	OK       bool   // the command exited with status 0 before its timeout
	Detail   string // the exit status and the tail of the output
	Took     time.Duration
}

const (
	// hookInterval limits the rate at which a pair's hook results enter the Raft log. The agent keeps the excess
	// and reports it again.
	hookInterval = time.Second
	// hookBurst lets the hooks of one change of role be recorded at once.
	hookBurst = 5
)

// hookProgress tracks which hook results are in the history. It is lost with the term, so the next leader may
// record an unconfirmed result twice, but never misses one.
type hookProgress struct {
	recorded []hookMark // at most one per host
	noting   bool       // a note for the hook identified by mark is pending
	mark     hookMark
	// usedUntil is the state of the rate limit: each recorded hook advances it by hookInterval.
	usedUntil Instant
}

// hookMark identifies the last recorded hook of one start of an agent.
type hookMark struct {
	host     HostID
	start    string
	sequence uint64
}

// handleHooks proposes a note for the oldest unrecorded hook. As with any command, nothing else is decided until
// its outcome is known.
func handleHooks(r Record, w Watch, e HooksReported, now Instant) (Watch, []Action) {
	// A watch-only pair stays in StageForming, but its agents' actions still belong in the history.
	told := r.Stage == StageReady || r.Stage == StageForming
	if !told || w.Pending.Active || agentAhead(r, w) != "" {
		return w, nil
	}
	if s := w.lastKnown(r, e.Host); !s.Heard || s.Report.Start != e.Start {
		return w, nil // the agent has restarted since
	}
	var h hookProgress
	if w.hooks != nil {
		h = *w.hooks
	}
	if h.usedUntil > now.Add((hookBurst-1)*hookInterval) {
		return w, nil
	}
	done := w.HooksRecorded(r, e.Host, e.Start)
	for _, hook := range e.Hooks {
		if hook.Sequence <= done {
			continue
		}
		h.noting = true
		h.mark = hookMark{host: e.Host, start: e.Start, sequence: hook.Sequence}
		h.usedUntil = max(h.usedUntil, now).Add(hookInterval)
		w.hooks = &h
		note := hook.toNote(e.Host)
		if note.Kind == FactCommitsSaved && !hook.OK {
			note = note.withCorrection(&r)
		}
		return propose(r, w, note, 0, nil)
	}
	return w, nil
}

// toNote converts the result to a history note.
func (h Hook) toNote(on HostID) Note {
	if h.Event == eventRescue {
		return h.toRescueNote(on)
	}
	if h.Event == eventDiverged {
		return Note{Kind: FactCommitsSaved, Host: on, Cause: fmt.Sprintf("%s has rejoined: %s", on, h.Detail)}
	}
	n := Note{Kind: FactHookDone, Host: on}
	ended := "done"
	if !h.OK {
		n.Kind = FactHookFailed
		ended = "failed"
	}
	n.Cause = fmt.Sprintf("hook %s on %s for %s (epoch %d) %s after %v", cmp.Or(h.Command, "(no command)"), on,
		cmp.Or(h.Event, "no event"), h.Epoch, ended, h.Took.Round(time.Millisecond))
	if h.Detail != "" {
		n.Cause += ": " + h.Detail
	}
	return n
}

// eventDiverged marks the report of commits that a rejoining host has saved.
const eventDiverged = "diverged"

// eventRescue marks an action that an agent took on its own for a watch-only instance.
const eventRescue = "rescue"

func (h Hook) toRescueNote(on HostID) Note {
	n := Note{Kind: FactRescued, Host: on, Cause: fmt.Sprintf("%s: %s", on, cmp.Or(h.Command, "(no description)"))}
	if !h.OK {
		n.Kind = FactRescueFailed
		n.Cause = fmt.Sprintf("%s failed: %s", on, cmp.Or(h.Command, "(no description)"))
	}
	if h.Detail != "" {
		n.Cause += ": " + h.Detail
	}
	return n
}

// hookApplied marks a hook as recorded. It nudges a primary whose request was dropped while the note was pending,
// so that the note does not delay the request by a heartbeat. It also nudges the mirror that ran the hook, which
// may have more results and a long report interval.
func hookApplied(r Record, w Watch, n Note) (Watch, []Action) {
	if w.hooks == nil || !w.hooks.noting {
		return w, nil
	}
	switch n.Kind {
	case FactHookDone, FactHookFailed, FactRescued, FactRescueFailed, FactCommitsSaved:
	default:
		return w, nil
	}
	h := *w.hooks
	others := slices.DeleteFunc(slices.Clone(h.recorded), func(m hookMark) bool {
		return m.host == h.mark.host || !r.hasHost(m.host)
	})
	h.recorded = append(others, h.mark)
	h.noting = false
	w.hooks = &h
	var nudges []Action
	if w.lastKnown(r, r.Primary).Report.Request != protocol.RequestNone {
		nudges = append(nudges, Nudge{Host: r.Primary})
	}
	if n.Host == r.Mirror || r.IsReplica(n.Host) {
		nudges = append(nudges, Nudge{Host: n.Host})
	}
	return w, nudges
}

// hookDropped clears the pending hook note, if any, because it was not applied.
func hookDropped(w Watch) Watch {
	if w.hooks == nil || !w.hooks.noting {
		return w
	}
	h := *w.hooks
	h.noting = false
	w.hooks = &h
	return w
}

// HooksRecorded returns the highest hook sequence that this leader has recorded for the given start of a host's
// agent.
func (w *Watch) HooksRecorded(r Record, host HostID, start string) uint64 {
	if w.hooks == nil || !r.hasHost(host) {
		return 0
	}
	for _, m := range w.hooks.recorded {
		if m.host == host && m.start == start {
			return m.sequence
		}
	}
	return 0
}
