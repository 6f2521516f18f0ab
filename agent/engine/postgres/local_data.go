//go:build linux

package postgres

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// ListLocalData implements [engine.LocalDataLister]. The agent restarts a server as a standby, which empties its
// unlogged tables. A server without such tables and without slots of its own is sent no query, so one that no longer
// answers can still be left.
func (e *Engine) ListLocalData(ctx context.Context, q engine.LocalDataQuery) (found engine.LocalData, err error) {
	r, err := e.currentRun()
	if err != nil || r == nil {
		return found, err
	}
	var slotsErr error
	if !q.KeepsSlots {
		found.Slots, slotsErr = checks.LogicalChecker{Instance: e.inst}.ListLeftBehind(ctx, e.warningConn.Bind(r), q.Mirror)
	}
	found.Tables, err = e.listFilledTables(ctx, r, q.IsDisposable)
	found.HasUnlogged = e.inst.Unlogged.HasAny()
	for _, names := range []*[]string{&found.Tables, &found.Slots} {
		if len(*names) > engine.MaxLocalNames {
			*names, found.Incomplete = (*names)[:engine.MaxLocalNames], true
		}
	}
	err = cmp.Or(slotsErr, err)
	found.Incomplete = found.Incomplete || err != nil
	return found, err
}

// adoptOrStartKeepingRows is adoptOrStart, and lets keepUnloggedRows act if this is a new pair's primary. The absence
// of marks does not prove that, because an accepted loss voids them. The absence of the restart gate does, but a stop
// or an attempt that fails installs the gate, so a file carries the fact to the next attempt.
func (e *Engine) adoptOrStartKeepingRows(ctx context.Context, peer engine.Peer) (*postmaster.Run, error) {
	file := e.inst.StateFile(agentfile.FirstStart)
	isFirstAttempt := !e.inst.HasGate()
	running, _ := e.currentRun() // adoptOrStart reports the error.
	// A failover to the agent's running mirror must not wait for the state directory.
	mayStart := running == nil || !running.Governed()
	isNew := peer.Mark.IsZero() && mayStart && (isFirstAttempt || filesys.Exists(file))
	if !isNew {
		return e.adoptOrStart(ctx)
	}
	e.markFirstStart()
	e.isNewPrimary = true
	defer func() { e.isNewPrimary = false }()
	return e.adoptOrStart(ctx)
}

// markFirstStart records that the instance has not been promoted yet. Call it before installing the first restart gate.
func (e *Engine) markFirstStart() {
	if file := e.inst.StateFile(agentfile.FirstStart); file != "" {
		_ = filesys.Replace(file, nil, true) // A state directory that fails must stop neither a promotion nor a stop.
	}
}

// endFirstStart removes the file of markFirstStart.
func (e *Engine) endFirstStart(context.Context, *attempt) error {
	if file := e.inst.StateFile(agentfile.FirstStart); filesys.Exists(file) {
		return filesys.Remove(file)
	}
	return nil
}

// keepUnloggedRows lets a new pair's primary start without the recovery that would empty its unlogged tables. That is
// as safe as adopting a running primary: it holds all commits, and awaitReady restores standby.signal.
func (e *Engine) keepUnloggedRows(ctx context.Context) error {
	if !e.isNewPrimary {
		return nil
	}
	relations, err := e.inst.Unlogged.List(e.cfg.DataDir)
	if err != nil || len(relations) == 0 {
		return err
	}
	c, err := e.inst.ReadControl(ctx, e.cfg.DataDir)
	if err != nil || c.State != "shut down" { // After a crash, any start empties them.
		return err
	}
	if err := e.checkAutoConf(); err != nil { // ALTER SYSTEM could let the server acknowledge commits.
		return err
	}
	return e.writeGate(func(files *dbuser.Files) error { return files.Remove(pgconf.StandbySignal) })
}

// listFilledTables stops looking once it has more than [engine.MaxLocalNames].
func (e *Engine) listFilledTables(
	ctx context.Context, r *postmaster.Run, isDisposable func(string) bool,
) (tables []string, err error) {
	relations, err := e.inst.Unlogged.List(e.cfg.DataDir)
	if err != nil || len(relations) == 0 {
		return nil, err
	}
	// A database with the limit -2 is half dropped.
	databases, err := e.warningConn.Query(ctx, r,
		"select oid, datname from pg_database where datconnlimit <> -2 order by 2")
	for _, row := range databases {
		candidates := relations[row.Text(0)]
		database := row.Text(1)
		if len(candidates) == 0 || isDisposable(database+".*") {
			continue
		}
		filled, failure := e.listFilledIn(ctx, r, database, candidates, isDisposable)
		if failure != nil && err == nil {
			err = fmt.Errorf("database %s: %w", database, failure)
		}
		tables = append(tables, filled...)
		if len(tables) > engine.MaxLocalNames {
			break
		}
	}
	return tables, err
}

// unloggedRelationsSQL returns the tables and sequences among the given files, each with a query for whether it has
// anything to lose. A sequence that belongs to an unlogged table shares the fate of that table's rows.
const unloggedRelationsSQL = `select nspname || '.' || relname,
		format(case relkind when 'r' then 'select exists (select from only %I.%I)'
			else 'select exists (select from %I.%I where is_called)' end, nspname, relname)
	from pg_class c join pg_namespace n on n.oid = relnamespace
	where c.oid = any (array(select pg_filenode_relation(t, f)::oid from unnest($1::oid[], $2::oid[]) files (t, f)))
		and (relkind = 'r' or relkind = 'S' and not exists (select from pg_depend join pg_class o on o.oid = refobjid
			where classid = c.tableoid and objid = c.oid and refclassid = c.tableoid and o.relpersistence = 'u'))
	order by 1`

func (e *Engine) listFilledIn(
	ctx context.Context, r *postmaster.Run, database string, files []instance.UnloggedRelation,
	isDisposable func(string) bool,
) (tables []string, err error) {
	beside := &instance.Instance{Cfg: e.inst.Cfg, User: e.inst.User, Log: e.inst.Log}
	beside.Cfg.Database = database
	settings := sqlconn.QuietSettings()
	settings["lock_timeout"] = "100ms"
	conn, err := beside.DialLocal(ctx, r, sqlconn.AgentName, settings)
	if err != nil {
		return nil, err
	}
	defer sqlconn.CloseConn(ctx, conn)
	var tablespaces, filenodes []string
	for _, file := range files {
		tablespaces = append(tablespaces, file.Tablespace)
		filenodes = append(filenodes, file.Filenode)
	}
	rows, err := sqlconn.Query(ctx, conn, unloggedRelationsSQL,
		"{"+strings.Join(tablespaces, ",")+"}", "{"+strings.Join(filenodes, ",")+"}")
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		name := database + "." + row.Text(0)
		if isDisposable(name) {
			continue
		}
		filled, err := mayHaveRows(ctx, conn, row.Text(1))
		if err != nil {
			return tables, fmt.Errorf("read %s: %w", row.Text(0), err)
		}
		if filled {
			tables = append(tables, name)
		}
		if len(tables) > engine.MaxLocalNames {
			break
		}
	}
	return tables, nil
}

// mayHaveRows runs the query of a table that has pages. If the table is locked, as during a load, they count as rows.
func mayHaveRows(ctx context.Context, conn *pgconn.PgConn, query string) (bool, error) {
	const codeDropped = "42P01" // undefined_table
	rows, err := sqlconn.Query(ctx, conn, query)
	switch {
	case sqlconn.HasCode(err, sqlconn.CodeLockTimeout):
		return true, nil
	case sqlconn.HasCode(err, codeDropped):
		return false, nil
	case err != nil:
		return false, err
	}
	return rows[0].Bool(0), nil
}
