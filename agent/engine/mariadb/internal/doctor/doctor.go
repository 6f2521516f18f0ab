//go:build linux

package doctor

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/copies"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/agent/engine/internal/unit"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/backup"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/sqlconn"
)

// examiner checks an instance. It neither manages nor watches the server, so it can run beside an agent.
type examiner struct {
	engine.Findings
	cfg  conf.Config
	inst *instance.Instance
	conn *sqlconn.Session
}

// New prepares to examine an instance. It changes nothing.
func New(cfg conf.Config) (engine.Examiner, error) {
	inst, err := instance.New(cfg)
	if err != nil {
		return nil, err
	}
	conn, err := inst.OpenLocal()
	if err != nil {
		return nil, err
	}
	return &examiner{cfg: inst.Config(), inst: inst, conn: conn}, nil
}

// Close closes the connection.
func (x *examiner) Close() { x.conn.Close() }

// queryTimeout bounds the queries to a server that may hang.
const queryTimeout = 5 * time.Second

// Examine checks everything that the present state allows.
func (x *examiner) Examine(ctx context.Context, partner engine.Partner) []engine.Check {
	x.Findings = nil
	ctx, cancel := context.WithTimeout(ctx, 4*queryTimeout)
	defer cancel()
	x.checkPrograms(ctx)
	x.checkData()
	x.checkOptions(ctx)
	x.checkStarters()
	running, err := instance.FindServers(x.cfg.DataDir)
	switch {
	case err != nil:
		x.Bad("server", "see the message", "%v", err)
	case len(running) == 0:
		x.Good("server", "not running")
	default:
		x.checkServer(ctx, running[0])
	}
	if partner.Address != "" {
		x.checkPartner(ctx, partner)
	}
	return x.Findings
}

func (x *examiner) checkPrograms(ctx context.Context) {
	const name = "programs"
	server, err := x.inst.ProgramVersion(ctx, instance.ServerProgram)
	switch {
	case err != nil:
		x.Bad(name, "install MariaDB 10.11 or 11.8, or set bin_dir", "%v", err)
		return
	case !server.IsSupported():
		x.Bad(name, "see the message", "%v", server.UnsupportedError())
	default:
		x.Good(name, "MariaDB %v", server)
	}
	for _, tool := range []string{instance.BinlogProgram, instance.UnpackProgram, instance.OptionsProgram} {
		if _, err := instance.FindProgram(x.cfg.BinDir, tool); err != nil {
			x.Bad(name, "see the message", "%v", err)
		}
	}
	if backup, err := x.inst.ProgramVersion(ctx, instance.BackupProgram); err != nil {
		x.Bad(name, "install mariadb-backup: no mirror can be cloned without it", "%v", err)
	} else if backup != server {
		x.Weak(name, "install both in the same version", "%s is version %v, but the server is %v", instance.BackupProgram,
			backup,
			server)
	}
}

func (x *examiner) checkData() {
	switch data, why := x.inst.DataState(); data {
	case engine.DataPresent:
		x.Good("data", "a database is in %s", x.cfg.DataDir)
	case engine.DataEmpty:
		if !fsutil.Exists(x.cfg.DataDir) {
			x.Weak("data", "correct data_dir if this host has a database", "%s does not exist: a clone would be created there",
				x.cfg.DataDir)
			break
		}
		x.Good("data", "%s is empty: it can become a mirror", x.cfg.DataDir)
	default:
		x.Bad("data", "see the message", "%s", why)
	}
	if mount, err := copies.IsMountPoint(x.cfg.DataDir); err == nil && mount {
		x.Weak("clone", "set data_dir to a directory below it", "%s is a mount point, so a clone cannot replace it",
			x.cfg.DataDir)
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(filepath.Dir(x.cfg.DataDir), &disk); err == nil {
		free, size := int64(disk.Bavail)*disk.Bsize, backup.EstimateSize(x.cfg.DataDir)
		if free < size+size/10 {
			x.Weak("space for a clone", "free some space, or the mirror cannot be cloned", "%s free, but a clone needs %s",
				engine.Bytes(free), engine.Bytes(size))
		} else {
			x.Good("space for a clone", "%s free", engine.Bytes(free))
		}
	}
}

func (x *examiner) checkOptions(ctx context.Context) {
	const name = "option files"
	set, err := x.inst.ReadOptions(ctx)
	if err != nil {
		x.Bad(name, "set config_file to the server's option file", "%v", err)
		return
	}
	if _, _, err := x.inst.GateFile(); err != nil {
		x.Bad(name, "set config_file", "%v", err)
		return
	}
	before := len(x.Findings)
	if err := x.inst.CheckStartable(ctx, x.conn); errors.Is(err, instance.ErrPluginsUnknown) {
		x.Weak(name, "check its spelling", "%v", err)
	} else if err != nil {
		x.Bad(name, instance.FixOptions, "%v", err)
	}
	filters := sqlconn.FilterVariables()
	filters["binlog_do_db"], filters["binlog_ignore_db"] = nil, nil
	for _, setting := range slices.Sorted(maps.Keys(filters)) {
		if value, found := set[setting]; found && !slices.Contains(filters[setting], strings.ToUpper(value)) {
			x.Bad(name, "remove it from the option files", "%s = %s: the mirror would lack rows", setting, value)
		}
	}
	for _, outside := range x.inst.ExternalDataDirs(set) {
		x.Bad(name, "move it into data_dir", "%s: a clone would not replace it", outside)
	}
	if value, found := set["encrypt_binlog"]; found && !conf.SameValue(strings.ToUpper(value), "OFF") {
		x.Weak(name, "encrypt the disk instead", "encrypt_binlog: a restarted mirror's relay log cannot be read, so it "+
			"cannot be promoted until it has replicated again")
	}
	if strings.EqualFold(set["slave_exec_mode"], "IDEMPOTENT") {
		x.Bad(name, "remove it from the option files", "slave_exec_mode = IDEMPOTENT hides differences between primary "+
			"and mirror")
	}
	if len(x.Findings) == before {
		x.Good(name, "no conflicting settings; the agent sets the required ones when it starts the server")
	}
}

// unitCondition returns the condition that keeps the Debian or Red Hat unit from starting a paired server.
func (x *examiner) unitCondition() unit.Condition {
	return unit.Condition{Dir: unit.Dir, Unit: "mariadb.service", Data: x.inst.Path("ibdata1"),
		Managed: x.inst.Path(instance.MetaFile)}
}

// isPackaged reports whether the packaged systemd unit starts this instance.
func (x *examiner) isPackaged() bool { return x.cfg.DataDir == conf.PackagedDataDir }

func (x *examiner) checkStarters() {
	const name = "other starters"
	if x.isPackaged() && unit.Enabled(unit.Dir, "mariadb.socket") {
		x.Bad(name, "systemctl disable --now mariadb.socket && systemctl restart mariadb",
			"systemd holds the server's port and socket (mariadb.socket), so the agent can neither identify nor start it")
		return
	}
	if x.isPackaged() && x.unitCondition().Lacking() {
		x.Weak(name, "--fix adds a condition to the unit, or: systemctl disable mariadb.service",
			"systemd starts mariadb.service at boot, read-only, and restarts it after the agent has killed it")
		return
	}
	x.Good(name, "no packaged systemd unit starts this server")
}

func (x *examiner) checkServer(ctx context.Context, p process.Process) {
	if p.Suspended() {
		x.Bad("server", "kill -CONT "+strconv.Itoa(p.PID)+", or stop it", "process %d is suspended", p.PID)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	found, err := x.conn.QueryRow(ctx, "select version() as version, current_user() as me, "+
		"@@global.binlog_format as format, "+sqlconn.ReadOnlyColumn)
	if err != nil {
		x.Bad("connection", "let "+x.cfg.User+" in over "+x.cfg.Socket+": by unix_socket, or with password_file", "%v", err)
		return
	}
	role := "primary"
	if found["closed"] == "1" {
		role = x.checkReplica(ctx)
	}
	x.Good("server", "runs as %s, version %s", role, found["version"])
	x.Good("connection", "%s can log in over the socket", found["me"])
	if reason, err := x.inst.RestartReason(ctx, x.conn); err != nil {
		x.Bad("adoption", "see the message", "%v", err)
	} else if reason != "" {
		x.Weak("adoption", "create the pair in a maintenance window, or change the option files and restart the server "+
			"first",
			"will be restarted once when the pair is created, because %s", reason)
	} else if found["format"] == "STATEMENT" {
		x.Weak("adoption", "set binlog_format = ROW and reconnect the clients first",
			"its sessions will be terminated when the pair is created, because they have binlog_format = STATEMENT")
	} else {
		x.Good("adoption", "needs no restart; sessions stay connected")
	}
	x.checkDurability(ctx, role == "primary")
}

// checkReplica returns the role of a read-only server, and reports a replica that acknowledges commits.
func (x *examiner) checkReplica(ctx context.Context) (role string) {
	const name = "replication"
	at, err := x.conn.ReplicaStatus(ctx)
	if err != nil {
		x.Weak(name, "see the message", "%v", err)
	}
	if !at.Replica {
		return "mirror"
	}
	if at.Acknowledging {
		x.Bad(name, "set rpl_semi_sync_slave_enabled = OFF and restart the I/O thread",
			"this replica acknowledges commits, which only the mirror may")
	}
	return "replica"
}

// checkDurability reports tables, accounts and replicas that undermine the guarantee against data loss.
func (x *examiner) checkDurability(ctx context.Context, primary bool) {
	const name = "promise"
	before := len(x.Findings)
	accounts, errAccounts := x.conn.AccountWarnings(ctx, x.cfg.User)
	tables, errTables := x.conn.TableWarnings(ctx)
	if err := errors.Join(errTables, errAccounts); err != nil {
		x.Bad(name, "see the message", "%v", err)
	}
	for _, w := range append(tables, accounts...) {
		x.Weak(name, w.Remedy, "%s", w.Text)
	}
	if primary {
		if why, err := x.conn.FindForeign(ctx, conf.Accounts{Shared: x.cfg.ReplicationUser}); err != nil {
			x.Bad(name, "see the message", "%v", err)
		} else if why != "" {
			x.Bad(name, "see the message", "%s", why)
		}
	}
	if len(x.Findings) == before {
		x.Good(name, "every commit of every table is covered")
	}
}

// checkPartner tests the replication login on the partner's server. Both primary and mirror use it.
func (x *examiner) checkPartner(ctx context.Context, partner engine.Partner) {
	const name = "partner"
	password, err := x.inst.ReplicationPassword()
	if errors.Is(err, instance.ErrNoPassword) {
		x.Good(name, "the agents generate a password when the pair is created")
		return
	}
	if err != nil {
		x.Bad(name, "see the message", "%v", err)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	s, err := x.inst.LogIn(ctx, partner.Address, password)
	if err != nil {
		x.Weak(name, "let this host reach "+partner.Address+", if a server runs there", "%v", err)
		return
	}
	defer s.Close()
	theirs, err := s.QueryRow(ctx, "select version() as version")
	if err != nil {
		x.Weak(name, "see the message", "%v", err)
		return
	}
	own, errOwn := x.inst.ProgramVersion(ctx, instance.ServerProgram)
	other, errOther := instance.ParseVersion(theirs["version"])
	if errors.Join(errOwn, errOther) == nil && (own[0] != other[0] || own[1] != other[1]) {
		x.Weak(name, "run the same release series on both hosts; upgrade the mirror first",
			"the partner runs %v, but this host runs %v",
			other, own)
		return
	}
	x.Good(name, "%s accepts the replication login, version %v", partner.Address, other)
}

// Mend applies the fixes that need no confirmation.
func (x *examiner) Mend(_ context.Context, _ string, dry bool) []engine.Fix {
	if !x.isPackaged() || !x.unitCondition().Lacking() {
		return nil
	}
	name, _ := x.unitCondition().File()
	m := engine.Fix{
		What: "let only the agent start the server while it is in a pair",
		How:  "a condition for mariadb.service in " + name,
	}
	if !dry {
		m.Err = x.unitCondition().Add()
	}
	return []engine.Fix{m}
}
