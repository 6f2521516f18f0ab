//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/copies"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

// A promoted copy goes on with a pg_control that names the end of its time as a copy as the place from which on it is
// consistent, until its first checkpoint. If it is killed before that, PostgreSQL recovers it as a primary without a
// look at that place. As a copy, which is how the agent starts every server, it checks there that all pages are present
// that the log has named so far; those of a table that was dropped or truncated after the promotion are not, and the
// server ends, at each start. Nothing is wrong with the data. So a server that lets nobody in recovers it as a primary
// first. That adds a checkpoint to the log, so that a mirror must be rewound: it is not done before it is needed.

// unsettled is a primary that was killed before the first checkpoint after its promotion; the zero value is none. A
// start as a copy changes the state in pg_control by which it is told, and neither of these.
type unsettled struct {
	checkpoint point  // the last one, from before the promotion
	timeline   uint32 // that it was promoted to
}

// unsettledBy says whether pg_control is of such a primary.
func unsettledBy(c control) unsettled {
	if !c.lastPrimary() || c.state == "shut down" || c.minRecovery.at == 0 {
		return unsettled{}
	}
	return unsettled{checkpoint: c.checkpoint, timeline: c.minRecovery.timeline}
}

// settleLast recovers an unsettled primary whose last start as a copy has failed. No server runs, and the run file is
// there.
func (e *Engine) settleLast(ctx context.Context) error {
	c, err := e.readControl(ctx, e.cfg.DataDir)
	if err != nil {
		return err
	}
	found := unsettledBy(c)
	switch {
	case exists(e.path("backup_label")), exists(e.path(incompleteFile)):
		e.unsettled = unsettled{} // The primary that pg_control tells of is another host's.
	case found != unsettled{}:
		e.unsettled = found
	case e.unsettled != unsettled{checkpoint: c.checkpoint, timeline: c.minRecovery.timeline}:
		e.unsettled = unsettled{}
	}
	if !e.settles(ctx) {
		return nil
	}
	if err := e.pagesGone(ctx, c); err != nil {
		e.unsettled = unsettled{}
		e.log.ErrorContext(ctx, "the server's data may be damaged; its recovery is not brought to an end without the "+
			"check that has failed", slog.Any("error", err))
		return ctx.Err()
	}
	began := now()
	e.log.WarnContext(ctx, "the server was killed before its first checkpoint as primary and cannot start as a "+
		"standby; recovering it in single-user mode")
	if err = e.recoverAlone(ctx); err == nil {
		e.log.InfoContext(ctx, "recovery has come to an end", slog.Duration("took", since(began)))
		return nil
	}
	if ctx.Err() != nil {
		return err
	}
	// The start as a copy says what it always said, and Follow makes a clone.
	e.log.WarnContext(ctx, "recovery has failed", slog.Any("error", err))
	return nil
}

// settles says whether the next launch begins with the recovery of an unsettled primary.
func (e *Engine) settles(ctx context.Context) bool {
	if e.unsettled == (unsettled{}) || ctx.Err() != nil {
		return false
	}
	_, why := e.ownFault(ctx)
	return strings.Contains(why, invalidPages)
}

// pagesGone returns an error unless the log says of each page that the last start has missed where it went. A primary's
// recovery does not ask, and would hide that pages were lost.
func (e *Engine) pagesGone(ctx context.Context, c control) error {
	e.mu.Lock()
	last := e.current
	e.mu.Unlock()
	log := e.whyEnded(ctx, last, 0).lines
	missed := missedRelations(log)
	whole := slices.ContainsFunc(log, func(line string) bool { return strings.Contains(line, startingLine) })
	if len(missed) == 0 || !whole {
		return fmt.Errorf("not all missing pages are known, because more than %d bytes were logged", logTail)
	}
	size := lsn(c.segmentSize)
	since := stretch{timeline: c.minRecovery.timeline, begin: c.minRecovery.at, end: c.minRecovery.at/size*size + size}
	for exists(e.path("pg_wal/" + segmentName(since.timeline, since.end, c.segmentSize))) {
		since.end += size
	}
	args := append([]string{"--rmgr=Transaction", "--rmgr=Storage", "--rmgr=Database"},
		dumpArgs(e.path("pg_wal"), since, c.segmentSize)...)
	err := e.streamTool(ctx, func(line string) { forgetGone(missed, line) }, "pg_waldump", args...)
	if len(missed) == 0 {
		return nil // It ends with an error where the log does.
	}
	return errors.Join(fmt.Errorf("pages are missing that were never dropped, in %s",
		strings.Join(slices.Sorted(maps.Keys(missed)), ", ")), err)
}

// missedRelations are the files of which a start has missed pages: "page 7 of relation base/5/16390 does not exist".
func missedRelations(log []string) map[string]bool {
	missed := map[string]bool{}
	for _, line := range log {
		_, name, ok := strings.Cut(message(line, "WARNING"), " of relation ")
		if name, _, _ = strings.Cut(name, " "); ok {
			name, _, _ = strings.Cut(name, "_") // Its other forks go with it.
			missed[name] = true
		}
	}
	return missed
}

// forgetGone takes out what a record of the log has dropped or truncated: "COMMIT ...; rels: base/5/16390 base/5/7",
// "TRUNCATE base/5/16390 to 0 blocks", or with its database "DROP dir 1663/5".
func forgetGone(missed map[string]bool, line string) {
	_, said, _ := strings.Cut(line, "desc: ")
	for word := range strings.FieldsSeq(said) {
		word = strings.Trim(word, ";,")
		delete(missed, word)
		if _, database, ok := strings.Cut(word, "/"); ok && strings.HasPrefix(said, "DROP ") {
			maps.DeleteFunc(missed, func(name string, _ bool) bool { return path.Base(path.Dir(name)) == database })
		}
	}
}

// recoverAlone lets PostgreSQL recover the data directory as a primary's, without a way in for clients. Meanwhile a
// start by hand would come up as a primary; the rest file lets it acknowledge nothing.
func (e *Engine) recoverAlone(ctx context.Context) error {
	files, err := owner.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return fmt.Errorf("recover the killed primary: %w", err)
	}
	defer files.Close()
	if err := e.checkRest(ctx); err != nil {
		return fmt.Errorf("recover the killed primary: %w", err)
	}
	if err := files.Remove(standbySignal); err != nil {
		return fmt.Errorf("recover the killed primary: %w", err)
	}
	args := append([]string{"--single"}, e.serverArgs(nil)...)
	err = e.streamTool(ctx, func(line string) {
		e.log.DebugContext(ctx, "recovery", slog.String("line", line))
	}, "postgres", append(args, "template1")...)
	if err = errors.Join(err, e.assureGate()); err != nil {
		return fmt.Errorf("recover the killed primary: %w", err)
	}
	return nil
}

// ownFault is the last run and why it ended, if it ended by itself for a reason that lies in its data.
func (e *Engine) ownFault(ctx context.Context) (last *run, why string) {
	e.mu.Lock()
	last = e.current
	e.mu.Unlock()
	if last == nil || last.Alive() || last.Asked.Load() {
		return nil, ""
	}
	if why = e.whyEnded(ctx, last, 0).cause; !ofData(why) {
		return nil, ""
	}
	return last, why
}

const invalidPages = "WAL contains references to invalid pages"

// ofData says whether a server ended for a reason that lies in its own data and log, and that it meets at each start.
// Only what can be nothing else counts: a full disk, a missing directory or a setting end a recovery as well.
func ofData(said string) bool {
	return slices.ContainsFunc([]string{
		invalidPages,
		"could not locate a valid checkpoint record", "could not locate required checkpoint record",
		"could not find redo location", "invalid redo in checkpoint record",
		"is not a child of this server's history", "does not contain minimum recovery point", "unexpected timeline ID",
	}, func(part string) bool { return strings.Contains(said, part) })
}

// faults are the runs that have ended for a reason in their data since the same checkpoint. One that comes further than
// the last has not met the same reason again.
type faults struct {
	since point
	run   string // the last
	count int
	// replaced is when a clone last replaced a copy because of such faults.
	replaced time.Time
}

// faultsBorne is how often a copy may end for a reason in its data before it is cloned.
const faultsBorne = 3

// spoiled says why no further start of this host's copy would help, or "".
func (f *following) spoiled(ctx context.Context) string {
	last, why := f.ownFault(ctx)
	if last == nil || f.unmounted() != nil { // What is missing may lie on the disk that is.
		return ""
	}
	c, err := f.readControl(ctx, f.cfg.DataDir)
	if err != nil {
		return ""
	}
	if f.faults.since != c.checkpoint {
		f.faults = faults{since: c.checkpoint, replaced: f.faults.replaced}
	}
	if f.faults.run != last.ID {
		f.faults.run = last.ID
		f.faults.count++
	}
	if f.faults.count < faultsBorne {
		return ""
	}
	return fmt.Sprintf("this host's copy has ended %d times for the same reason, which lies in its data: %s",
		f.faults.count, why)
}

// replaceSpoiled clones a copy that keeps failing in its data, unless it is itself a fresh answer to such a failure. It
// may have streamed for a moment, but the fault then comes from the primary or this host's disk, and would come again.
func (f *following) replaceSpoiled(ctx context.Context, why string) error {
	if last := f.faults.replaced; !last.IsZero() && since(last) < copies.FreshPeriod {
		return fmt.Errorf("%w: %s; a clone replaced this copy for such a reason only %v ago, so check both hosts' disks; "+
			"restart the agent to clone again now", engine.ErrNeedsClone, why, since(last).Round(time.Second))
	}
	err := f.clone(ctx, why)
	if err == nil {
		f.faults.replaced = now()
	}
	return err
}
