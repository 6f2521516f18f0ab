//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A commit that is killed while the binlog's disk is full is rolled back, but its events stay in the binlog's buffer
// (MDEV-27803). The next commit writes them, so that the standbys apply rows which the primary lacks, or stop at a
// broken event. All hosts then have the same GTIDs, and the server's error log may be on the same full disk. The binlog
// is therefore suspect if any statement was killed while a client waited for space. The free space proves nothing,
// because the server retries only once a minute.

// checkKillable fails if a client waits for space. The commits that queue behind it must not be killed either.
func (e *Engine) checkKillable(ctx context.Context) error {
	all, err := e.killConn.ProcessList(ctx)
	if hasSpaceWait(all) {
		return errors.New("a commit waits for disk space, and terminating it would corrupt the binlog; free some space")
	}
	return err
}

func hasSpaceWait(all []sqlconn.Row) bool {
	return slices.ContainsFunc(all, func(s sqlconn.Row) bool { return s.IsClient() && s.WaitsForSpace() })
}

// hasMissedSpaceWait detects a wait that began and was killed between two polls, by its outcome: the binlog's file ends
// before the last commit does, because the rest is still in the buffer.
func (e *Engine) hasMissedSpaceWait(ctx context.Context, base string, kills uint64) bool {
	if kills == e.spaceWaits.killCount() {
		return false
	}
	after, err := bytesAfterLastCommit(ctx, e.pollConn, e.inst.ResolveLog(base))
	return err == nil && after < 0 // observeStorage reports a failing disk.
}

// settlePolls is how many polls without a wait prove that it ended by itself. One is too few: a shutdown is not counted
// as a kill, and may end the waiting session just before the agent's.
const settlePolls = 2

// spaceWaits watches a primary for such kills.
type spaceWaits struct {
	mu        sync.Mutex
	last      instance.SpaceWait // the run and its kills at the last poll
	pollsLeft int                // until the last wait is settled
	end       binlog.FileEnd     // at the last poll that saw a wait
	killedAt  string             // the minute of the last suspected kill
	// saved is the wait in the metadata, and unsaved is killedAt until the metadata has it.
	saved   instance.SpaceWait
	unsaved string

	saveMu sync.Mutex  // held during a write, so that an older state cannot overwrite a newer one
	saving atomic.Bool // true while a background write runs
}

// spaceWaitPoll is what a poll saw.
type spaceWaitPoll struct {
	waiting bool
	end     binlog.FileEnd // only set during a wait
	kills   uint64
}

// recordPoll looks for kills during a wait. An agent that has no earlier count cannot tell when the kills happened, so
// all of them count as new.
func (w *spaceWaits) recordPoll(run string, p spaceWaitPoll) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.last.Run != run {
		w.last = instance.SpaceWait{Run: run}
	}
	if p.kills != w.last.Kills && (p.waiting || w.pollsLeft > 0) {
		w.suspectLocked()
	}
	w.last.Kills = p.kills
	w.pollsLeft = max(w.pollsLeft-1, 0)
	if p.waiting {
		w.pollsLeft = settlePolls
		w.end = p.end
	}
}

// recordRun takes the running server, or nil, and settles a wait of an earlier run. A shutdown kills all sessions, and
// writes the buffer once there is space. Only a crash is harmless, because it discards the buffer. A kill may have come
// first, unseen, so the binlog must also end where it did at the last poll that saw the wait. A new agent does not
// know that end.
func (w *spaceWaits) recordRun(r *process.Run, meta instance.Meta) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.last.Run == "" && meta.SpaceWait.Run != "" { // The previous agent saw a wait.
		w.last = meta.SpaceWait
		w.saved = meta.SpaceWait
		w.pollsLeft = settlePolls
	}
	if w.pollsLeft == 0 || (r != nil && r.ID == w.last.Run) {
		return
	}
	crashedUnchanged := r == nil && w.end != binlog.FileEnd{} && w.end == binlog.InUseEnd(meta.Binlog)
	if !crashedUnchanged {
		w.suspectLocked()
	}
	w.pollsLeft = 0
}

func (w *spaceWaits) suspectLocked() {
	w.killedAt = clock.Now().UTC().Format("2006-01-02 15:04 MST")
	w.unsaved = w.killedAt
}

func (w *spaceWaits) killCount() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last.Kills
}

func (w *spaceWaits) lastKill() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.killedAt
}

// pending returns what the metadata should have, and whether it differs.
func (w *spaceWaits) pending() (wait instance.SpaceWait, killedAt string, differs bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pollsLeft > 0 {
		wait = w.last
	}
	return wait, w.unsaved, wait != w.saved || w.unsaved != ""
}

// save updates the metadata. If that fails, it also returns the time of an unsaved kill.
func (w *spaceWaits) save(inst *instance.Instance) (killedAt string, err error) {
	w.saveMu.Lock()
	defer w.saveMu.Unlock()
	wait, killedAt, differs := w.pending()
	if !differs {
		return "", nil
	}
	if err := inst.UpdateMeta(func(n *instance.Meta) {
		n.SpaceWait = wait
		n.BinlogSuspect = cmp.Or(killedAt, n.BinlogSuspect)
	}); err != nil {
		return killedAt, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.saved = wait
	if w.unsaved == killedAt {
		w.unsaved = ""
	}
	return "", nil
}

// saveSpaceWaits records a change at once, because the readiness checks need a running server. They report the error.
func (e *Engine) saveSpaceWaits(ctx context.Context) {
	w := &e.spaceWaits
	if _, _, differs := w.pending(); differs && w.saving.CompareAndSwap(false, true) {
		e.tasks.Go(ctx, nil, func(context.Context) { // The disk may hang.
			defer w.saving.Store(false)
			_, _ = w.save(e.inst)
		})
	}
}

// suspectBinlogWarnings reports a suspected kill, in either role, until the operator deletes its record.
func (e *Engine) suspectBinlogWarnings() []engine.Warning {
	name := e.inst.StateFile(agentfile.BinlogSuspect)
	at, err := e.spaceWaits.save(e.inst)
	if at == "" {
		recorded, errRead := e.inst.ReadRecord(name, func(n *instance.Meta) *string { return &n.BinlogSuspect })
		at = recorded
		err = errors.Join(err, errRead)
	}
	var found []engine.Warning
	if at != "" {
		found = append(found, warning.BinlogSuspect.With(
			"the hosts' rows may differ: a commit may have been killed while it waited for disk space ("+at+
				"), and the binlog keeps such a commit although it is rolled back",
			"free some space, run FLUSH BINARY LOGS on the primary and witnessctl pair reclone for every standby "+
				"(turn --strict and --site-failover off meanwhile); "+
				"after a failover, also check the rows of transactions that failed with \"Error writing file\"; "+
				"then delete "+name+" on the host that reports this"))
	}
	if err != nil {
		found = append(found, checkFailed(warning.CheckFailed.If(true), "the record of killed commits", err))
	}
	return found
}
