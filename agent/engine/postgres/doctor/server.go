//go:build linux

package doctor

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const slotLimit = "max_slot_wal_keep_size"

// need is one setting that a pair needs.
type need struct {
	name string
	// judge grades a value and explains the requirement.
	judge func(value string) (engine.Grade, string)
	// want is the value that --fix sets; "" leaves it to the administrator.
	want string
	do   string // advice to show if want is empty
}

// settingNeeds returns the settings, in the order in which they are shown.
func settingNeeds() []need {
	return []need{
		{name: "wal_level", want: "replica", judge: func(v string) (engine.Grade, string) {
			return gradeIf(v != "minimal", engine.Bad), "a mirror needs replica or logical"
		}},
		{name: "max_wal_senders", want: "10", judge: func(v string) (engine.Grade, string) {
			return gradeMinimum(v, checks.MinWALSenders, 4),
				"a base backup uses 2, the mirror 1, and a disconnected sender may linger"
		}},
		{name: "max_replication_slots", want: "10", judge: func(v string) (engine.Grade, string) {
			return gradeMinimum(v, 1, 2), "the mirror takes 1"
		}},
		{name: slotLimit, do: "remove it from the configuration, so that the agent chooses a limit that fits the disk",
			judge: func(v string) (engine.Grade, string) {
				return gradeIf(v != "-1", engine.Weak), "without a limit a lost mirror's slot fills the disk"
			}},
		{name: "hot_standby", judge: func(v string) (engine.Grade, string) {
			return gradeIf(v == "on", engine.Weak), "it is on whenever the agent starts the server"
		}},
		{name: "superuser_reserved_connections", want: "3", judge: func(v string) (engine.Grade, string) {
			return gradeMinimum(v, 1, 3), "the agent keeps connections, and needs one when clients have taken all others"
		}},
		{name: "fsync", do: "set it to on", judge: func(v string) (engine.Grade, string) {
			return gradeIf(v == "on", engine.Bad), "without it a crash can lose acknowledged commits or the whole database"
		}},
		{name: "full_page_writes", do: "set it to on", judge: func(v string) (engine.Grade, string) {
			return gradeIf(v == "on", engine.Bad), "without it a crash may leave torn pages, and a rewind does not work"
		}},
		{name: "restart_after_crash", judge: func(string) (engine.Grade, string) {
			return engine.Good, "off while the agent manages the server, because the agent handles crashes"
		}},
		{name: "archive_mode", do: "have the archive commands of both hosts refuse to overwrite",
			judge: func(v string) (engine.Grade, string) {
				return gradeIf(v == "off", engine.Weak), "after a failover the other host archives, on a new timeline"
			}},
	}
}

func gradeIf(right bool, otherwise engine.Grade) engine.Grade {
	if right {
		return engine.Good
	}
	return otherwise
}

func gradeMinimum(value string, least, enough int) engine.Grade {
	switch {
	case !checks.AtLeast(least)(value):
		return engine.Bad
	case !checks.AtLeast(enough)(value):
		return engine.Weak
	default:
		return engine.Good
	}
}

func (x *examiner) checkNeeds(ctx context.Context) {
	for _, n := range settingNeeds() {
		value, err := x.readSetting(ctx, n.name)
		if err != nil {
			x.Bad(n.name, "see the message", "%s", firstLine(err))
			continue
		}
		g, why := n.judge(value)
		if n.name == slotLimit && x.leavesSlotLimit() {
			g = engine.Good
		}
		check := engine.Check{Name: n.name, Grade: g, Detail: value}
		if g != engine.Good {
			check.Detail = value + ": " + why
			check.Do = n.do
			if n.want != "" {
				check.Do = fmt.Sprintf("set it to %s (--fix does); it takes a restart of the server", n.want)
			}
		}
		x.Findings = append(x.Findings, check)
	}
	x.checkRewindable(ctx)
}

// leavesSlotLimit reports whether the configuration leaves max_slot_wal_keep_size to the agent. On a server that the
// agent already controls, the value itself shows that.
func (x *examiner) leavesSlotLimit() bool {
	_, isSet := pgconf.ReadFiles(x.AdminFile(), x.Path(pgconf.AutoConf))[slotLimit]
	return !isSet && (x.run == nil || !x.run.Governed())
}

func (x *examiner) checkRewindable(ctx context.Context) {
	const name = "rewind"
	hints, err := x.readSetting(ctx, "wal_log_hints")
	if err != nil {
		x.Bad(name, "see the message", "%s", firstLine(err))
		return
	}
	c, err := x.ReadControl(ctx, x.Cfg.DataDir)
	switch {
	case err != nil:
		x.Weak(name, "see the message", "could not be checked: %s", firstLine(err))
	case c.Rewindable:
		x.Good(name, "pg_rewind can repair a diverged copy")
	case hints != "on" && pgconf.ReadFiles(x.AdminFile(), x.Path(pgconf.AutoConf))["wal_log_hints"] == "on":
		x.Weak(name, "nothing: it takes effect at the next start", "wal_log_hints will be on; until then a host that was "+
			"lost is cloned, not rewound")
	case hints == "on":
		x.Weak(name, "nothing: it takes effect at the next start", "wal_log_hints is on, but was off when the data was "+
			"written")
	default:
		x.Weak(name, "set wal_log_hints to on (--fix does; it needs a restart, and is on whenever the agent starts the "+
			"server), or enable data checksums",
			"neither data checksums nor wal_log_hints: a host that was lost is cloned, not rewound")
	}
}

// checkStopped checks the files of a stopped server.
func (x *examiner) checkStopped(ctx context.Context) {
	c, err := x.ReadControl(ctx, x.Cfg.DataDir)
	if err != nil {
		x.Bad("server", "see the message", "%s", firstLine(err))
		return
	}
	x.Good("server", "not running; it was %s (system %s)", c.State, c.SystemID)
	if _, err := x.readSetting(ctx, "port"); err != nil { // Every other setting would fail with the same error.
		x.Bad("settings", "correct the configuration", "%s", firstLine(err))
		return
	}
	x.checkNeeds(ctx)
}

// checkServer checks a running server.
func (x *examiner) checkServer(ctx context.Context, partner string) {
	role := "primary"
	if x.copy {
		role = "mirror"
	}
	version, _ := x.readSetting(ctx, "server_version")
	x.Good("server", "runs as %s, version %s", role, version)
	paused, err := x.query(ctx, "select case when pg_is_in_recovery() then pg_is_wal_replay_paused() end")
	if err == nil && paused[0].Bool(0) { // The next query reports a failure.
		x.Weak("replay", "run select pg_wal_replay_resume()", "replay is paused, so a switchover may be refused")
	}
	rows, err := x.query(ctx, "select usesuper from pg_user where usename = current_user")
	switch {
	case err != nil:
		x.Bad("connection", "see the message", "%s", firstLine(err))
		return
	case len(rows) == 0 || !rows[0].Bool(0):
		x.Bad("connection", "set superuser to a role with the SUPERUSER attribute", "%s is not a superuser", x.Cfg.Superuser)
	default:
		x.Good("connection", "%s can log in over the socket", x.Cfg.Superuser)
	}
	if _, err := x.IdentifySelf(ctx, x.run); sqlconn.HasCode(err, codeInvalidAuthorization) {
		x.Bad("local replication", "pg_hba.conf: local replication "+x.Cfg.Superuser+" peer, before any rule that "+
			"rejects it (--fix adds it at the end)", "%s", firstLine(err))
	} else if err != nil {
		x.Bad("local replication", "see the message", "%s", firstLine(err))
	} else {
		x.Good("local replication", "%s can log in over the socket", x.Cfg.Superuser)
	}
	x.checkNeeds(ctx)
	x.checkAutoConf(ctx)
	x.checkLeftovers(ctx)
	if found, err := x.ArchiveWarning(ctx, x.run, x.query); err != nil {
		x.Bad("archive", "see the message", "%s", firstLine(err))
	} else {
		x.reportWarnings("archive", found)
	}
	x.checkDurable(ctx)
	x.checkRole(ctx)
	x.checkHBA(ctx, partner)
	x.checkLeftBehind(ctx)
	if !x.copy || x.IsUnmanagedStandby() {
		x.checkAdoption(ctx)
	}
}

// checkAdoption reports whether joining a pair needs a restart.
func (x *examiner) checkAdoption(ctx context.Context) {
	const name = "adoption"
	if x.run.Managed {
		x.Good(name, "started by the agent")
		return
	}
	if x.run.Adopted.Load() {
		x.Good(name, "adopted without a restart")
		return
	}
	unfit, err := x.FitToAdopt(ctx, x.query)
	if x.copy && err == nil {
		unfit, err = x.FitToAdoptStandby(ctx, x.query)
	}
	switch {
	case err != nil:
		x.Bad(name, "see the message", "cannot be adopted: %s", firstLine(err))
	case unfit != "":
		x.Weak(name, "fix that for an adoption without a restart", "will be restarted once, because %s", unfit)
	default:
		x.Good(name, "can be adopted without a restart; sessions stay connected")
	}
}

// checkAutoConf finds ALTER SYSTEM settings that override the agent's.
func (x *examiner) checkAutoConf(ctx context.Context) {
	const name = "ALTER SYSTEM"
	rows, err := x.query(ctx, `select name from pg_file_settings where sourcefile like '%/postgresql.auto.conf'
		and name = any ($1::text[]) order by name`, "{"+strings.Join(pgconf.ManagedSettings(), ",")+"}")
	if err != nil {
		x.Bad(name, "see the message", "%s", firstLine(err))
		return
	}
	var names []string
	for _, row := range rows {
		if pgconf.IsListenSetting(row.Text(0)) {
			continue // The agent's command line overrides it.
		}
		if !x.copy || !x.IsUnmanagedStandby() || !pgconf.ControlsRecovery(row.Text(0)) { // The agent resets these.
			names = append(names, row.Text(0))
		}
	}
	if len(names) > 0 {
		do := "run ALTER SYSTEM RESET for each"
		if !x.copy {
			do += " (--fix does for primary_conninfo and primary_slot_name)"
		}
		x.Bad(name, do, "%s in postgresql.auto.conf, which overrides the agent's file", strings.Join(names, ", "))
		return
	}
	x.Good(name, "nothing in postgresql.auto.conf conflicts with the agent's settings")
}

func (x *examiner) checkDurable(ctx context.Context) {
	const name = "durability"
	files, errFiles := checks.ReadConfigRows(ctx, x.query)
	found, errServer := checks.ServerDurabilityWarnings(ctx, x.checking.Bind(x.run), files, !x.copy)
	var objects []engine.Warning
	var errObjects error
	if !x.copy { // These settings are replicated, and can be changed only on the primary.
		objects, errObjects = x.DurabilityWarnings(ctx, x.run, x.query)
	}
	found = append(found, objects...)
	err := cmp.Or(errFiles, errServer, errObjects)
	switch {
	case err != nil:
		x.Bad(name, "see the message", "%s", firstLine(err))
	case len(found) == 0:
		x.Good(name, "commits wait for the mirror's disk unless a session asks otherwise")
	}
	x.reportWarnings(name, found)
	names, err := x.readSetting(ctx, "synchronous_standby_names")
	if err == nil && !x.run.Governed() && !x.copy && names != pgconf.NotHeld && names != pgconf.HeldForNobody {
		x.Weak("synchronous standbys", "nothing: other standbys continue, but no commit waits for them any more",
			"commits wait for %s now; the agent sets synchronous_standby_names for the pair's mirror alone", names)
	}
}

// reportWarnings adds a row for each warning that the running agent would raise.
func (x *examiner) reportWarnings(name string, warnings []engine.Warning) {
	for _, w := range warnings {
		x.Weak(name, cmp.Or(w.Command, w.Remedy, "see the message"), "%s", w.Text)
	}
}

// leftBehind lists objects that need attention after a failover.
const leftBehind = `select
	(select coalesce(string_agg(slot_name, ', ' order by slot_name), '')
		from pg_replication_slots s where slot_type = 'logical' and not temporary
			and (to_jsonb(s) ->> 'failover')::bool is not true),
	(select count(*) from pg_class where relpersistence = 'u' and relkind = 'r'),
	(select count(*) from pg_prepared_xacts),
	(select count(*) from pg_tablespace where spcname not in ('pg_default', 'pg_global')),
	(select coalesce(string_agg(slot_name, ', ' order by slot_name), '')
		from pg_replication_slots where slot_type = 'physical' and slot_name not like 'witness\_%')`

func (x *examiner) checkLeftBehind(ctx context.Context) {
	rows, err := x.query(ctx, leftBehind)
	if err != nil {
		x.Bad("left behind", "see the message", "%s", firstLine(err))
		return
	}
	row := rows[0]
	if names := row.Text(0); names != "" {
		x.Weak("logical slots", "from PostgreSQL 17 on, set failover = true on them", "%s", checks.SlotsLost(names))
	}
	if n := row.Text(1); n != "0" {
		x.Weak("unlogged tables", "alter table ... set logged, for those whose rows matter",
			"%s in database %s: they are empty after a failover", n, x.Cfg.Database)
	}
	if n := row.Text(2); n != "0" {
		x.Weak("prepared transactions", "commit them or roll them back if they are abandoned",
			"%s pending: they hold locks, even after a failover", n)
	}
	if names := row.Text(4); names != "" {
		x.Weak("other slots", "recreate them on the new primary after a failover",
			"%s: the mirror does not have them", names)
	}
	if n := row.Text(3); n != "0" {
		x.Weak("tablespaces", "keep room for them on the mirror too",
			"%s in addition to the default ones", n)
	}
}

// checkSpace compares the size of the database with the room for a second copy.
func (x *examiner) checkSpace(ctx context.Context, data engine.Data, partner string) {
	const name = "space for a clone"
	var disk unix.Statfs_t
	dir := x.Cfg.DataDir
	if _, err := os.Stat(dir); err != nil {
		dir = dir[:strings.LastIndexByte(dir, '/')+1]
	}
	if err := unix.Statfs(dir, &disk); err != nil {
		x.Bad(name, "see the message", "%v", err)
		return
	}
	free := disk.Bavail * uint64(disk.Bsize)
	size, err := x.databaseSize(ctx, data, partner)
	switch {
	case x.AwaitsPassword(err, data), data == engine.DataEmpty && sqlconn.HasCode(err, sqlconn.CodeNoLogin):
		// The primary admits a new replica only after it has been added. The check of the partner reports that.
		x.Good(name, "%s free; the agent compares that with the primary's size before it copies", bytesText(free))
	case err != nil:
		x.Weak(name, "compare it with the size of the primary", "%s free; the size of the database is not known: %s",
			bytesText(free), firstLine(err))
	case free < size+size/10:
		x.Weak(name, "free some space, or the mirror cannot be cloned", "%s free, but a clone needs %s",
			bytesText(free), bytesText(size))
	default:
		x.Good(name, "%s free, a clone needs %s", bytesText(free), bytesText(size))
	}
}

const sizeSQL = "select sum(pg_database_size(oid))::bigint from pg_database where datallowconn"

func (x *examiner) databaseSize(ctx context.Context, data engine.Data, partner string) (uint64, error) {
	var rows []sqlconn.Row
	var err error
	switch {
	case x.run != nil:
		rows, err = x.query(ctx, sizeSQL)
	case partner != "":
		conn, dialErr := x.DialPartner(ctx, partner, x.Cfg.Database, false)
		if dialErr != nil {
			return 0, dialErr
		}
		defer sqlconn.CloseConn(ctx, conn)
		rows, err = sqlconn.Query(ctx, conn, sizeSQL)
	case data == engine.DataPresent:
		return filesys.DirSize(ctx, x.Cfg.DataDir)
	default:
		return 0, errNoPartner
	}
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(rows[0].Text(0), 10, 64)
}
