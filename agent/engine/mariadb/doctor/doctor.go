//go:build linux

package doctor

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/filesys"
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
	x.checkClone(ctx)
	x.checkOptions(ctx)
	x.checkStarters(ctx)
	running, err := instance.FindServers(x.cfg.DataDir)
	switch {
	case err != nil:
		x.Bad("server", "see the message", "%v", err)
	case len(running) == 0:
		x.Good("server", "not running")
	default:
		x.checkServer(ctx, running[0])
		x.checkHosts(ctx, partner)
	}
	if partner.Address != "" {
		x.checkPartner(ctx, partner)
	}
	return x.Findings
}

func (x *examiner) checkPrograms(ctx context.Context) {
	const name = "programs"
	server, err := x.inst.ProgramVersion(ctx, instance.ServerProgram)
	refusal := server.Check(x.cfg.AllowUntestedVersion)
	switch {
	case err != nil:
		x.Bad(name, "install MariaDB 10.11 or 11.8, or set bin_dir", "%v", err)
		return
	case refusal != nil:
		x.Bad(name, "see the message", "%v", refusal)
	case server.IsUntested():
		x.Weak(name, "rehearse a failover, a rejoin and a clone", "this agent has not been tested with MariaDB %v", server)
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
		if !filesys.Exists(x.cfg.DataDir) {
			x.Weak("data", "correct data_dir if this host has a database", "%s does not exist: a clone would be created there",
				x.cfg.DataDir)
			break
		}
		x.Good("data", "%s is empty: it can become a mirror", x.cfg.DataDir)
	default:
		x.Bad("data", "see the message", "%s", why)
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

func (x *examiner) checkServer(ctx context.Context, p process.Process) {
	if p.Suspended() {
		x.Bad("server", "kill -CONT "+strconv.Itoa(p.PID)+", or stop it", "process %d is suspended", p.PID)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	found, err := x.conn.QueryRow(ctx, "select version() as version, current_user() as me, "+
		"@@global.binlog_format as format, @@global.bind_address as bound, "+sqlconn.ReadOnlyColumn)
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
	if l, err := x.inst.ReadLayout(ctx); err == nil { // checkOptions reports the error.
		x.checkNextStart(ctx, p.PID, found["bound"], l)
		if err := x.inst.CheckCloneSource(ctx, x.conn, l); err != nil {
			x.Weak("clone", "see the message", "%v", err)
		}
	}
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
