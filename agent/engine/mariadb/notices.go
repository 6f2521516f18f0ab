//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// notices caches warnings that change slowly and are too expensive to check in every poll.
type notices struct {
	background.Poller[[]engine.Warning]

	// Only the current round of checks uses the table scan and the clone's dry run.
	errScan        error
	nextRetry      time.Time // after errScan
	clone          []engine.Warning
	nextCloneCheck time.Time

	// tables is nil on a standby.
	tables atomic.Pointer[tableScan]

	comparison comparison
	writers    standbyWriters
	events     eventRecorder

	sourceFilter background.Poller[struct{}]
}

// tableScan is a primary's last successful search for tables whose rows a failover can lose.
type tableScan struct {
	warnings []engine.Warning
	next     time.Time // when another is due
}

// scanGraceTimeout is how long a scan stays valid once the next is due. It outlasts the time to leave a sick disk.
const scanGraceTimeout = 2 * time.Minute

// noticeInterval is the time between rounds of checks, and the timeout of each.
const noticeInterval = 30 * time.Second

// latestWarnings returns the cached warnings, and starts the next round if it is due.
func (n *notices) latestWarnings(ctx context.Context, e *Engine, r *process.Run, state *engine.State) []engine.Warning {
	primary := state.Role == engine.RolePrimary
	e.watchSourceFilter(ctx, r, state.Following)
	found, status := n.Latest(ctx, background.Check[[]engine.Warning]{
		Subject: fmt.Sprint(r.ID, primary, state.Following), Start: e.tasks.Until(r.Gone),
		Interval: noticeInterval, Timeout: noticeInterval, StaleTimeout: noticeInterval + time.Second,
		Run: func(ctx context.Context) []engine.Warning {
			return append(e.findNotices(ctx, primary), updateWarnings(r)...)
		},
	})
	found = slices.Concat(found, n.listTableWarnings(primary, clock.Now()), e.differenceWarnings(ctx, r, primary),
		e.eventWarnings(ctx, r, state))
	switch status {
	case background.Current, background.Pending: // No notice affects readiness, and the first table scan may be slow.
	case background.Stale: // Only a hanging disk outlasts the round's deadline.
		return append(found, warning.CheckFailed.If(true).With(
			fmt.Sprintf("the checks for warnings have not finished for more than %v", noticeInterval),
			"check whether the database or its disks hang"))
	}
	return found
}

func (n *notices) listTableWarnings(primary bool, now time.Time) []engine.Warning {
	if !primary {
		n.tables.Store(nil)
		return nil
	}
	if last := n.tables.Load(); last != nil && (len(last.warnings) > 0 || now.Sub(last.next) <= scanGraceTimeout) {
		return last.warnings
	}
	return []engine.Warning{warning.CommitsUnchecked.With(
		"the agent has no recent check of whether all tables are transactional", "")}
}

func (e *Engine) findNotices(ctx context.Context, primary bool) (found []engine.Warning) {
	add := func(kind *warning.Kind, text, remedy string) {
		if text != "" {
			found = append(found, kind.With(text, remedy))
		}
	}
	err := e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
		s.SetQuiet()
		found = append(found, e.cloneWarnings(ctx, s)...)
		cutOff, err := e.cutOffReplicas(ctx, s)
		add(warning.ReplicaCutOff, cutOff, "point them at a position that this server has, or clone them again")
		err = errors.Join(err, e.maintainRetention(ctx, s, primary))
		if !primary {
			older, errOlder := e.describeOlderVersion(ctx, s)
			add(warning.VersionOlder, older, "finish the upgrade on this host")
			return errors.Join(err, errOlder)
		}
		emptied, errEmptied := e.describeEmptiedFiles()
		add(warning.FilesEmptied, emptied, "switch over if the mirror has them, or repeat the statements that wrote them")
		accounts, errAccounts := s.PrimaryAccountWarnings(ctx, e.cfg.User)
		found = append(found, accounts...)
		return errors.Join(err, errEmptied, errAccounts, e.notices.scanTables(ctx, s)) // Last: it may take long.
	})
	skipped, errSkipped := e.skippedRowsWarning()
	found = append(found, skipped...)
	kept, errKept := e.savedDirWarnings(ctx, savedSizeLimit)
	if _, err := dbuser.LoadEnvironment(e.inst.EnvironmentFile()); err != nil {
		add(warning.EnvironmentUnreadable, "the server's next start will lack its environment variables: "+err.Error(), "")
	}
	if err = errors.Join(err, errKept, errSkipped, e.inst.CheckArguments()); err != nil {
		add(warning.CheckFailed, "the warning checks failed: "+engine.OneLine(err.Error()), "")
	}
	return append(found, kept...)
}

// updateWarnings reports a server that still runs a binary or library which an update has replaced.
func updateWarnings(r *process.Run) []engine.Warning {
	list, err := process.UpdateWarnings(r.PID, "run witnessctl pair restart")
	if err != nil {
		return []engine.Warning{checkFailed(warning.CheckFailed, "the server's binary and libraries", err)}
	}
	return list
}

// scanTables updates n.tables, which a failure leaves as they are. The scan opens every table definition, so it is
// rate-limited to 0.1% of the time, or to 10% while it times out.
func (n *notices) scanTables(ctx context.Context, s *sqlconn.Session) error {
	began := clock.Now()
	if last := n.tables.Load(); last != nil && began.Before(last.next) {
		return nil
	}
	if began.Before(n.nextRetry) {
		return n.errScan
	}
	var found []engine.Warning
	found, n.errScan = s.TableWarnings(ctx)
	switch {
	case n.errScan == nil:
		n.tables.Store(&tableScan{found, began.Add(1000 * clock.Since(began))})
	case sqlconn.HasCode(n.errScan, sqlconn.CodeStatementTimeout):
		n.nextRetry = began.Add(10 * clock.Since(began))
	}
	return n.errScan
}

// cutOffReplicas names the replicas that lost their position when the log was reset and have not come back.
func (e *Engine) cutOffReplicas(ctx context.Context, s *sqlconn.Session) (string, error) {
	was := e.inst.ReadMeta()
	if was.CutOff == "" {
		return "", nil
	}
	all, err := s.ProcessList(ctx)
	if err != nil {
		return "", err
	}
	const (
		settled = 5 // seconds; a replica whose position is gone connects only briefly
		shown   = 24 * time.Hour
	)
	left := slices.DeleteFunc(strings.Split(was.CutOff, "\n"), func(who string) bool {
		return clock.Since(time.Unix(was.CutOffAt, 0)) > shown || slices.ContainsFunc(all, func(r sqlconn.Row) bool {
			seconds, _ := strconv.Atoi(r["time"])
			return r.IsBinlogDump() && r.ClientName() == who && seconds >= settled
		})
	})
	if err = e.inst.UpdateMeta(func(n *instance.Meta) { n.CutOff = strings.Join(left, "\n") }); len(left) == 0 {
		return "", err
	}
	return "the binary log had to be reset, which has cut off the replicas " + engine.JoinFew(left), err
}
