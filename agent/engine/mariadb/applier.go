//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A mirror whose applier has stopped still receives and acknowledges, and a promotion can apply the rest. Its receiver
// therefore stays as it is.

// backupGraceDelay is the time that a backup gets to take its lock and read the position, after it has stopped the
// applier for that purpose.
const backupGraceDelay = time.Second

// restartApplier starts a stopped applier beside the running receiver. If it had failed, restartApplier waits until it
// is past that transaction, however long that takes.
func (f *rejoin) restartApplier(ctx context.Context, r *process.Run, at sqlconn.ReplicaStatus) error {
	if at.ApplyCode == 0 {
		if err := clock.Sleep(ctx, backupGraceDelay); err != nil {
			return err
		}
	}
	if err := f.checkPrimaryAnswers(ctx); err != nil {
		return err
	}
	all, err := f.adminConn.ProcessList(ctx)
	if err != nil {
		return err
	}
	// Once a backup has its lock, the applier cannot move the position any more.
	if i := slices.IndexFunc(all, sqlconn.Row.WaitsToLockAll); i >= 0 && at.ApplyCode == 0 {
		return fmt.Errorf("the applier stays stopped while %s waits for a backup's lock", describeSession(all[i]))
	}
	before, err := f.adminConn.AppliedPosition(ctx)
	if err != nil {
		return err
	}
	if at.ApplyCode != 0 {
		restore, err := f.liftSharedLimits(ctx, false)
		if err != nil {
			return err
		}
		defer restore()
	}
	// Without the receiver, the statement would delete the relay log.
	if now, err := f.adminConn.ReplicaStatus(ctx); err != nil || !now.Receiving {
		return cmp.Or(err, errNotReceiving)
	}
	f.log.InfoContext(ctx, "starting the applier again", slog.String("stopped_by", at.ApplyError))
	if err := f.adminConn.ExecAll(ctx, "start slave sql_thread"); err != nil || at.ApplyCode == 0 {
		return err
	}
	next := binlog.Position{}
	for domain, received := range at.Received {
		next[domain] = binlog.GTID{Sequence: min(received.Sequence, before[domain].Sequence+1)}
	}
	return f.awaitRetry(ctx, r, next)
}

// awaitRetry waits until a restarted applier has reached a position.
func (f *rejoin) awaitRetry(ctx context.Context, r *process.Run, next binlog.Position) error {
	for {
		applied, err := f.adminConn.AppliedPosition(ctx)
		if err != nil || applied.Covers(next) {
			return err
		}
		switch now, err := f.adminConn.ReplicaStatus(ctx); {
		case err != nil:
			return err
		case !now.Applying:
			return f.describeStoppedApplier(ctx, r, now)
		case !now.Receiving:
			return errNotReceiving
		}
		if err := clock.Sleep(ctx, catchUpPollInterval); err != nil {
			return err
		}
	}
}

// describeStoppedApplier returns a fault, unless a session has stopped or blocked the applier.
func (f *rejoin) describeStoppedApplier(ctx context.Context, r *process.Run, at sqlconn.ReplicaStatus) error {
	err := fmt.Errorf("%w: %s", errNotApplying, cmp.Or(at.ApplyError, "a session has stopped it"))
	switch at.ApplyCode {
	case 0:
		return err
	case sqlconn.CodeLockTimeout:
		return fmt.Errorf("%w; it waits for %s", err, f.describeLockHolders(ctx, f.adminConn, r))
	}
	diverged := at.HasDiverged() // Such an error quotes a name or a row, which may contain any word.
	return &copyFault{error: err, needsClone: diverged, mayLackKey: !diverged && encryptionWord.MatchString(at.ApplyError)}
}

// encryptionWord marks an error that a wrong key may have caused after the check had passed.
var encryptionWord = regexp.MustCompile(`(?i)\b(en|de)crypt`)

// describeLockHolders names the sessions that may block the applier. The server does not tell which has a table's
// lock, so those in a transaction or a statement come first, and then the oldest.
func (e *Engine) describeLockHolders(ctx context.Context, s *sqlconn.Session, r *process.Run) string {
	// Without these the text is only less exact.
	all, _ := s.ProcessList(ctx)
	innodb, _ := s.QueryRow(ctx, "show engine innodb status")
	open := parseOpenTransactions(innodb["status"])
	all = slices.DeleteFunc(all, func(c sqlconn.Row) bool {
		isAgentsCheck := c["user"] == e.cfg.User && c["time"] == "0" && open[c["id"]] == ""
		return !c.IsClient() || e.isAgent(r, c) || isAgentsCheck
	})
	if len(all) == 0 {
		return "a lock of another session or of a prepared XA transaction"
	}
	rank := func(c sqlconn.Row) int {
		id, _ := strconv.Atoi(c["id"])
		if open[c["id"]] == "" && c["command"] == "Sleep" {
			return id + 1<<30
		}
		return id
	}
	slices.SortFunc(all, func(a, b sqlconn.Row) int { return cmp.Compare(rank(a), rank(b)) })
	const shown = 3
	var names []string
	for _, c := range all[:min(len(all), shown)] {
		names = append(names, describeSession(c))
	}
	return "a lock such as a backup's, probably of " + strings.Join(names, " or ")
}

func describeSession(c sqlconn.Row) string { return "session " + c["id"] + " (" + c.ClientName() + ")" }
