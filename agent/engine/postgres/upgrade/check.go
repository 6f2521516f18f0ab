//go:build linux

package upgrade

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Files in the work directory.
const (
	settingsFile = "settings.conf" // the running server's configuration, for pg_upgrade's servers
	hbaFile      = "pg_hba.conf"   // admits pg_upgrade, whose sockets are in a private directory
	clusterFile  = "cluster.json"  // a clusterSpec
	readyFile    = "ready"         // the new cluster is initialized, unused and on disk

	extensionsFile = "update_extensions.sql" // written by pg_upgrade if extensions have newer versions
)

// clusterSpec is what the new cluster must have in common with the old one. It is saved because a conversion that is
// repeated after a crash has no running server to ask.
type clusterSpec struct {
	Superuser  string   `json:"superuser"` // the bootstrap superuser, which pg_upgrade requires
	InitdbArgs []string `json:"initdb_args"`
}

// check examines the running server, creates the new cluster and runs pg_upgrade --check.
func (j *job) check(ctx context.Context, primary bool) error {
	steps := []func(context.Context) error{
		j.checkBinaries, j.removeWorkDir, j.checkReplication, j.checkIdleSlots,
		func(ctx context.Context) error { return j.checkDatabases(ctx, primary) },
		j.createWorkDir, j.checkSettings, j.ensureNewCluster, j.runLiveCheck,
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// query runs one statement in a database of the running server.
func (j *job) query(ctx context.Context, database, sql string) ([]sqlconn.Row, error) {
	file, err := postmaster.ReadPidFile(j.old.Cfg.DataDir)
	if err != nil {
		return nil, err
	}
	run, err := postmaster.NewRun(file.PID, false, nil)
	if err != nil {
		return nil, err
	}
	defer run.Release() //nolint:errcheck // Only read from.
	in := &instance.Instance{Cfg: j.old.Cfg, User: j.old.User, Log: j.old.Log}
	in.Cfg.Database = database
	conn, err := in.DialLocal(ctx, run, sqlconn.AgentName, nil)
	if err != nil {
		return nil, err
	}
	defer sqlconn.CloseConn(ctx, conn)
	return sqlconn.Query(ctx, conn, sql)
}

// checkBinaries covers the binaries that pg_upgrade --check does not.
func (j *job) checkBinaries(ctx context.Context) error {
	for _, program := range []string{"pg_upgrade", "pg_basebackup", "pg_rewind"} {
		out, err := j.next.Output(ctx, program, "--version")
		if err != nil {
			return fmt.Errorf("%w; install the server and client packages of PostgreSQL %d", err, j.To)
		}
		if !strings.Contains(out, ") "+strconv.Itoa(j.To)) {
			return fmt.Errorf("%s has %s; install PostgreSQL %d there", j.next.BinDir(), engine.OneLine(out), j.To)
		}
	}
	return nil
}

// checkReplication refuses logical replication, whose position pg_upgrade silently loses before PostgreSQL 17.
func (j *job) checkReplication(ctx context.Context) error {
	if j.From >= 17 {
		return nil
	}
	found, err := sqlconn.Column(j.query(ctx, j.old.Cfg.Database, `select 'subscription ' || subname from pg_subscription
		union select 'slot ' || slot_name from pg_replication_slots where slot_type = 'logical' order by 1`))
	if err != nil || len(found) == 0 {
		return err
	}
	return fmt.Errorf("pg_upgrade cannot keep logical replication from PostgreSQL %d (%s); let it catch up, drop it, and "+
		"create it again after the upgrade", j.From, engine.JoinFew(found))
}

// checkIdleSlots refuses a logical slot that has unsent changes and no consumer, which pg_upgrade notices only after
// the primary has stopped. A temporary copy is decoded, because the options of the slot's own plugin are unknown.
func (j *job) checkIdleSlots(ctx context.Context) error {
	slots, err := j.query(ctx, j.old.Cfg.Database, `select slot_name, database from pg_replication_slots
		where slot_type = 'logical' and not active and not pg_is_in_recovery() order by 1`)
	for _, slot := range slots {
		unsent, err := j.query(ctx, slot.Text(1), `select 1 from pg_copy_logical_replication_slot(`+
			sqlconn.QuoteSQL(slot.Text(0))+`, 'upgrade_check_' || pg_backend_pid(), true, 'test_decoding') c,
			pg_logical_slot_peek_binary_changes(c.slot_name, null, 1) limit 1`)
		if err != nil { // The plugin may be missing, or all slots in use. pg_upgrade still checks.
			j.old.Log.WarnContext(ctx, "could not check a logical slot for unsent changes",
				slog.String("slot", slot.Text(0)), slog.Any("error", err))
		} else if len(unsent) > 0 {
			return fmt.Errorf("logical slot %s has unsent changes and no consumer, so pg_upgrade would refuse it; stop the "+
				"writers and let its consumer catch up, or drop the slot", slot.Text(0))
		}
	}
	return err
}

// checkDatabases checks that the new version has every extension in use, and that the disks have room.
func (j *job) checkDatabases(ctx context.Context, primary bool) error {
	share, err := j.next.Output(ctx, "pg_config", "--sharedir")
	if err != nil {
		return err
	}
	databases, err := sqlconn.Column(j.query(ctx, j.old.Cfg.Database,
		"select datname from pg_database where datallowconn"))
	if err != nil {
		return err
	}
	var missing []string
	var catalogSize int64
	for _, database := range databases {
		rows, err := j.query(ctx, database, `select size, extname from (select sum(pg_total_relation_size(oid)) as size
			from pg_class where oid < 16384 and relkind = 'r' and relname <> 'pg_largeobject') catalogs
			left join pg_extension on true`)
		if err != nil {
			return err
		}
		catalogSize += parseSize(rows[0].Text(0))
		for _, row := range rows {
			if row[1] != nil && !filesys.Exists(filepath.Join(strings.TrimSpace(share), "extension", row.Text(1)+".control")) {
				missing = append(missing, row.Text(1)+" in database "+database)
			}
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("PostgreSQL %d lacks extensions that are in use (%s); install their packages for that version, "+
			"or drop them", j.To, engine.JoinFew(missing))
	}
	if !primary {
		return j.checkClone(ctx)
	}
	// The catalogs are written three times: as a dump, as WAL and as tables.
	needs := map[string]int64{j.old.Cfg.DataDir: 2*catalogSize + headroom, j.old.Path("pg_wal"): catalogSize + headroom}
	return checkSpace(needs, "the new system catalogs")
}

// headroom is the space for an empty cluster or its WAL, in bytes.
const headroom = 64 << 20

// parseSize parses a byte count from the server; null is 0.
func parseSize(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

func checkSpace(needs map[string]int64, purpose string) error {
	lacks, err := filesys.FindShortage(needs, false)
	if err != nil || lacks == nil {
		return err
	}
	return fmt.Errorf("the disk of %s needs %s for %s, but only %s are free; free some space", lacks.Dir,
		engine.Bytes(lacks.Need), purpose, engine.Bytes(lacks.Free))
}

// createWorkDir saves what a conversion needs to know from the running server.
func (j *job) createWorkDir(ctx context.Context) error {
	spec, errSpec := j.queryClusterSpec(ctx)
	settings, errSettings := j.querySettings(ctx)
	if err := cmp.Or(errSpec, errSettings, j.makeDirs()); err != nil {
		return err
	}
	return j.old.User.Do(func() error {
		err := cmp.Or(makeDir(j.workDir(), 0o700),
			writeFile(j.workPath(pgconf.AutoConf), nil, 0o600), // Otherwise checkSettings would report it as missing.
			writeFile(j.workPath(hbaFile), []byte("local all all trust\n"), 0o600),
			writeFile(j.workPath(settingsFile), []byte(pgconf.Format(settings)), 0o600),
			writeFile(j.workPath(clusterFile), spec, 0o600))
		if err == nil && j.movesConfig() { // A trial, so that an unreadable file is found before the downtime.
			err = j.copyHostFiles(configDir(j.old), j.workPath("config"))
		}
		return err
	})
}

// queryClusterSpec returns an encoded clusterSpec. pg_upgrade copies an ICU locale itself.
func (j *job) queryClusterSpec(ctx context.Context) ([]byte, error) {
	rows, err := j.query(ctx, j.old.Cfg.Database, `select pg_get_userbyid(10), pg_encoding_to_char(encoding), datcollate,
		datctype, bytes_per_wal_segment >> 20, data_page_checksum_version > 0, current_setting('data_directory_mode') = '0750'
		from pg_database, pg_control_init() where datname = 'template0'`)
	if err != nil || len(rows) == 0 {
		return nil, cmp.Or(err, errors.New("pg_upgrade needs the database template0; create it again"))
	}
	row := rows[0]
	args := []string{
		"--encoding=" + row.Text(1), "--lc-collate=" + row.Text(2), "--lc-ctype=" + row.Text(3),
		"--wal-segsize=" + row.Text(4),
	}
	if row.Bool(5) {
		args = append(args, "--data-checksums")
	} else if j.To >= 18 {
		args = append(args, "--no-data-checksums")
	}
	if row.Bool(6) {
		args = append(args, "--allow-group-access")
	}
	return json.Marshal(clusterSpec{Superuser: row.Text(0), InitdbArgs: args})
}

// querySettings returns the settings of all configuration files, without those that tie them to the running server.
func (j *job) querySettings(ctx context.Context) ([]pgconf.Setting, error) {
	rows, err := j.query(ctx, j.old.Cfg.Database,
		"select lower(name), setting, sourcefile, error from pg_file_settings order by seqno")
	settings := pgconf.DefaultSettings()
	for _, row := range rows {
		switch name := row.Text(0); {
		case name == "":
			return nil, fmt.Errorf("%s: %s; correct the configuration", row.Text(2), row.Text(3))
		case j.isStranded(row.Text(2), row.Text(1)):
			return nil, fmt.Errorf("%s in %s names a path of the old version, and the upgrade does not change that file; move "+
				"the setting to a regular .conf file in %s", name, row.Text(2), configDir(j.old))
		case name == "external_pid_file", slices.Contains(pgconf.ManagedSettings(), name):
		case filepath.Dir(row.Text(2)) == j.old.Path(pgconf.AgentDir): // The agent writes these anew for each version.
		default:
			settings = append(settings, pgconf.Setting{Name: name, Value: row.Text(1)})
		}
	}
	for name, value := range j.old.Cfg.Settings {
		settings = append(settings, pgconf.Setting{Name: name, Value: value})
	}
	return append(settings, pgconf.FixedSettings()...), err
}

// isStranded reports whether a value must change with the version, but is in a file that is not rewritten.
func (j *job) isStranded(file, value string) bool {
	file, _ = filepath.EvalSymlinks(file)
	dir, _ := filepath.EvalSymlinks(configDir(j.old))
	rewritten := isConfigFile(file) && (filesys.IsWithin(dir, file) || filesys.IsWithin(j.old.Cfg.DataDir, file))
	return !rewritten && string(j.replacePaths([]byte(value))) != value
}

// rejectedSetting matches what the server logs about a setting, without the position in our copy of the settings.
var rejectedSetting = regexp.MustCompile(`(?m)LOG: +(.*?)(?: in file ".*)?$`)

// checkSettings has the new version read the settings.
func (j *job) checkSettings(ctx context.Context) error {
	_, err := j.next.Output(ctx, "postgres", "-C", "port", "-D", j.workDir(),
		"-c", "config_file="+j.workPath(settingsFile))
	if err == nil {
		return nil
	}
	var reasons []string
	for _, m := range rejectedSetting.FindAllStringSubmatch(err.Error(), -1) {
		reasons = append(reasons, m[1])
	}
	return fmt.Errorf("PostgreSQL %d rejects the configuration: %s; remove or change these settings (the view "+
		"pg_file_settings shows their files)", j.To, cmp.Or(strings.Join(reasons, ", "), err.Error()))
}
