//go:build linux

package instance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
)

// PollLockTimeout is how long a login or a health check waits for a lock. It leaves time to answer within a second.
const PollLockTimeout = 700 * time.Millisecond

// newestLogins is how many of the server's newest processes are searched for a login that waits.
const newestLogins = 16

// connectUnlessLocked is pgconn.ConnectConfig, but returns sqlconn.ErrLocked if the login waits for a lock on a
// catalog. lock_timeout does not apply yet at that point, so the wait is read from the process titles.
//
// The server keeps the process of a login that was given up. No other login is tried while that process waits, or the
// agent would use up max_connections.
func (in *Instance) connectUnlessLocked(
	ctx context.Context, r *postmaster.Run, cfg *pgconn.Config,
) (*pgconn.PgConn, error) {
	if pid := in.lockedLogin.Load(); pid != nil && isLoginLocked(*pid, cfg.Database) {
		return nil, sqlconn.ErrLocked
	}
	in.lockedLogin.Store(nil)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := time.AfterFunc(PollLockTimeout, func() {
		for ctx.Err() == nil {
			if pid := findLockedLogin(r.PID, cfg.Database); pid != "" {
				in.lockedLogin.Store(&pid)
				cancel(sqlconn.ErrLocked)
			}
			select {
			case <-ctx.Done():
			case <-time.After(PollLockTimeout):
			}
		}
	})
	defer watch.Stop()
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if (err != nil && errors.Is(context.Cause(ctx), sqlconn.ErrLocked)) || sqlconn.HasCode(err, sqlconn.CodeLockTimeout) {
		return nil, sqlconn.ErrLocked
	}
	return conn, err
}

// findLockedLogin returns the process ID of a login that waits for a lock, or "".
func findLockedLogin(postmasterPID int, database string) string {
	children := process.ListChildren(postmasterPID)
	for _, pid := range slices.Backward(children[max(0, len(children)-newestLogins):]) {
		if isLoginLocked(pid, database) {
			return pid
		}
	}
	return ""
}

func isLoginLocked(pid, database string) bool {
	text, _ := os.ReadFile("/proc/" + pid + "/cmdline") // A process that has exited does not wait.
	return isLockedLoginTitle(strings.TrimRight(string(text), "\x00 "), database)
}

// lockedLoginTitle matches the end of a title such as "postgres: USER DATABASE HOST startup waiting", from the host on.
var lockedLoginTitle = regexp.MustCompile(` \S+ (startup|authentication) waiting$`)

// isLockedLoginTitle compares only the database: the user often has the same name, and a lock on another database
// blocks no login of the agent.
func isLockedLoginTitle(title, database string) bool {
	at := lockedLoginTitle.FindStringIndex(title)
	return at != nil && strings.HasSuffix(title[:at[0]], " "+database)
}

// lockHoldersSQL lists the sessions that hold or await an exclusive lock on a catalog or a database,
// and those for which they wait. It avoids the views, which read pg_authid and pg_database. On a standby, the holder is
// the startup process.
const lockHoldersSQL = `with exclusive as (
		select pid from pg_lock_status() where mode = 'AccessExclusiveLock' and (relation < 16384 or classid = 1262))
	select a.pid, coalesce(nullif(a.application_name, ''), a.backend_type), a.pid in (table exclusive)
	from pg_stat_get_activity(null) a
	where a.pid in (table exclusive union select unnest(pg_blocking_pids(pid)) from exclusive)
	order by 3 desc, a.xact_start limit 3`

// DescribeLockHolders names the sessions behind a wait for a catalog, or returns "". It asks over an open session,
// which a lock on a shared catalog leaves usable, and otherwise in template1, whose own catalogs are not locked.
func (in *Instance) DescribeLockHolders(ctx context.Context, r *postmaster.Run, open *Session) string {
	rows, err := open.Query(ctx, r, lockHoldersSQL)
	if err != nil {
		rows, _ = in.QueryIn(ctx, r, "template1", lockHoldersSQL) // Without it, the text is only less exact.
	}
	var exclusive, awaited []string
	for _, row := range rows {
		name := fmt.Sprintf("process %s (%s)", row.Text(0), row.Text(1))
		if row.Bool(2) {
			exclusive = append(exclusive, name)
		} else {
			awaited = append(awaited, name)
		}
	}
	text := strings.Join(exclusive, " and ")
	if len(awaited) > 0 {
		text += ", which waits for " + strings.Join(awaited, " and ")
	}
	return text
}
