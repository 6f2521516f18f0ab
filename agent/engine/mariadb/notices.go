//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// notices caches warnings that change slowly and are too expensive to check in every poll.
type notices struct {
	mu       sync.Mutex
	subject  string
	found    []engine.Warning
	looked   time.Time
	underway bool

	// The scan of all tables belongs to the search under way.
	tables   []engine.Warning
	errScan  error
	nextScan time.Time
}

// noticeEvery is the pause between two searches for notices, and bounds each.
const noticeEvery = 30 * time.Second

// latest returns what was found last, and starts the next search if it is due.
func (n *notices) latest(ctx context.Context, e *Engine, r *process.Run, state *engine.State) []engine.Warning {
	n.mu.Lock()
	defer n.mu.Unlock()
	primary := state.Role == engine.RolePrimary
	subject := fmt.Sprint(r.ID, primary, state.Following)
	if n.subject != subject {
		n.subject, n.found, n.looked = subject, nil, time.Time{}
	}
	// Without a mirror, a commit would only wait.
	writes := primary && (state.Commits == engine.CommitsAlone || state.Mirror.Attached)
	if !n.underway && now().Sub(n.looked) >= noticeEvery {
		n.underway = e.background(ctx, r, func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, noticeEvery)
			defer cancel()
			found := e.findNotices(ctx, primary, writes)
			n.mu.Lock()
			defer n.mu.Unlock()
			if n.underway = false; n.subject == subject {
				n.found, n.looked = found, now()
			}
		})
	}
	return slices.Clone(n.found)
}

func (e *Engine) findNotices(ctx context.Context, primary, writes bool) (found []engine.Warning) {
	add := func(code, text, remedy string) {
		if text != "" {
			found = append(found, engine.Warning{Code: code, Severity: engine.SeverityWarning, Text: text, Remedy: remedy})
		}
	}
	err := e.withSession(ctx, func(ctx context.Context, s *session) error {
		cutOff, err := e.cutOffReplicas(ctx, s)
		add("replica_cut_off", cutOff, "point them at a position that this server has, or clone them again")
		if !primary {
			return err
		}
		// Until the events have their state from the last primary, the table is the only record of it.
		if writes && e.readNote().Events != eventsAll {
			if err := s.noteEvents(ctx); err != nil {
				add("events_not_recorded", "disabled events are not recorded for the next primary, which would enable them: "+
					err.Error(), "")
			}
		}
		killed, errKilled := e.killedWaits(ctx, s)
		add("commit_wait_killed", killed, "")
		accounts, errAccounts := s.accountWarnings(ctx, e.cfg.User)
		tables, errTables := e.notices.scanTables(ctx, s) // Last: it may take long.
		found = slices.Concat(found, accounts, tables)
		return errors.Join(err, errKilled, errAccounts, errTables)
	})
	skipped, errSkipped := e.skippedRowsWarning()
	found = append(found, skipped...)
	kept, errKept := e.keptNotice()
	if _, err := owner.LoadEnvironment(e.environmentFile()); err != nil {
		add("environment_unreadable", "the server's next start will lack its environment variables: "+err.Error(), "")
	}
	if err = errors.Join(err, errKept, errSkipped); err != nil {
		add("check_failed", "the search for warnings failed: "+engine.OneLine(err.Error()), "")
	}
	if kept != "" {
		found = append(found, engine.Warning{
			Code: "diverged_data_kept", Severity: engine.SeverityNotice, Text: kept,
			Remedy: "move or delete what is not needed; the agent never does",
		})
	}
	return found
}

// scanTables returns tableWarnings. The scan opens every table's definition, so a slow one is repeated only so often
// that it takes a thousandth of the time.
func (n *notices) scanTables(ctx context.Context, s *session) ([]engine.Warning, error) {
	if began := now(); !began.Before(n.nextScan) {
		n.tables, n.errScan = s.tableWarnings(ctx)
		if n.errScan == nil || hasCode(n.errScan, codeStatementTimeout) {
			n.nextScan = began.Add(1000 * since(began))
		}
	}
	return n.tables, n.errScan
}

// accountWarnings names the accounts that can commit rows which only one host has.
func (s *session) accountWarnings(ctx context.Context, agent string) (list []engine.Warning, err error) {
	accounts, err := s.privilegedAccounts(ctx, agent)
	if who := accounts.writeOnMirror; len(who) > 0 {
		list = append(list, engine.Warning{
			Code: "read_only_bypass", Severity: engine.SeverityWarning,
			Text:   firstFew(who) + " may write on the mirror despite read_only, and the primary would lack those rows",
			Remedy: "revoke READ_ONLY ADMIN, which ALL PRIVILEGES ON *.* includes, from applications and their roles",
		})
	}
	if who := accounts.skipBinlog; len(who) > 0 {
		list = append(list, engine.Warning{
			Code: "binlog_bypass", Severity: engine.SeverityWarning,
			Text:   firstFew(who) + " may switch the binary log off (sql_log_bin), and the mirror would lack those rows",
			Remedy: "revoke BINLOG ADMIN and SUPER from applications and their roles",
		})
	}
	return list, err
}

// firstFew joins the first names of a list that may be long.
func firstFew(names []string) string {
	const shown = 5
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
}

// cutOffReplicas names the replicas that lost their position when the log was reset and have not come back.
func (e *Engine) cutOffReplicas(ctx context.Context, s *session) (string, error) {
	was := e.readNote()
	if was.CutOff == "" {
		return "", nil
	}
	all, err := s.sessions(ctx)
	if err != nil {
		return "", err
	}
	const (
		settled = 5 // seconds; a replica at a position that is gone is connected for a moment only
		shown   = 24 * time.Hour
	)
	left := slices.DeleteFunc(strings.Split(was.CutOff, "\n"), func(who string) bool {
		return now().Sub(time.Unix(was.CutOffAt, 0)) > shown || slices.ContainsFunc(all, func(r row) bool {
			seconds, _ := strconv.Atoi(r["time"])
			return r.dumps() && r.client() == who && seconds >= settled
		})
	})
	if err = e.writeNote(func(n *note) { n.CutOff = strings.Join(left, "\n") }); len(left) == 0 {
		return "", err
	}
	return "the binary log had to be reset, which has cut off the replicas " + firstFew(left), err
}

// ownSchemas are the server's and the agent's, as a list for a statement.
const ownSchemas = "('mysql', 'information_schema', 'performance_schema', 'sys', '" + schema + "')"

// tableWarnings reports non-transactional tables, in which unacknowledged changes cannot be rolled back.
func (s *session) tableWarnings(ctx context.Context) ([]engine.Warning, error) {
	rows, err := s.query(ctx, `set statement max_statement_time = 20 for
		select concat(table_schema, '.', table_name) as name, engine from information_schema.tables
		where table_type in ('BASE TABLE', 'SYSTEM VERSIONED', 'SEQUENCE') and engine is not null and engine <> 'InnoDB'
		and table_schema not in `+ownSchemas+` order by 1`)
	if err != nil {
		return nil, fmt.Errorf("list the tables: %w", err)
	}
	if len(rows) == 0 {
		return nil, nil
	}
	var names []string
	for _, found := range rows {
		names = append(names, found["name"]+" ("+found["engine"]+")")
	}
	return []engine.Warning{{
		Code: "non_transactional_tables", Severity: engine.SeverityWarning,
		Text:   "tables without transactions may lose or keep rows in a failover: " + firstFew(names),
		Remedy: "convert them with ALTER TABLE ... ENGINE=InnoDB",
	}}, nil
}

// killedWaits describes commits that completed without the mirror although they should have waited.
func (e *Engine) killedWaits(ctx context.Context, s *session) (string, error) {
	status, err := s.semiSync(ctx)
	// After the counters: a release clears the proof first, and its commits were not killed.
	e.mu.Lock()
	proved := e.proof
	e.mu.Unlock()
	if err != nil || proved.run == "" || status.alone.transactions <= proved.alone.transactions {
		return "", err
	}
	return fmt.Sprintf("%d commits were acknowledged before the mirror had them, because their wait was killed",
		status.alone.transactions-proved.alone.transactions), nil
}

// keptShown is how many kept directories a notice names.
const keptShown = 3

// keptNotice lists the saved directories that an administrator must review and delete.
func (e *Engine) keptNotice() (string, error) {
	all, err := e.kept()
	if err != nil {
		return "", err
	}
	all = slices.DeleteFunc(all, func(k kept) bool { return !k.onlyCopy() })
	var told []string
	for _, k := range all[max(0, len(all)-keptShown):] {
		if !k.known {
			told = append(told, k.path+" may hold transactions that are nowhere else")
		} else {
			told = append(told, fmt.Sprintf("%s holds %s", k.path, k.sentence()))
		}
	}
	if more := len(all) - len(told); more > 0 {
		told = append(told, fmt.Sprintf("so do %d older ones", more))
	}
	return strings.Join(told, "; "), nil
}
