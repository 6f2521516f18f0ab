//go:build linux

package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

var errNoPartner = errors.New("the partner's address is not known; give it with --partner")

// roleSQL reads the replication role's attributes and lists the pg_rewind privileges that it lacks.
const roleSQL = `select rolcanlogin, rolreplication or rolsuper,
	pg_has_role(rolname, 'pg_checkpoint', 'usage') or rolsuper,
	(select coalesce(string_agg(f, ' '), '') from unnest($2::text[]) f
		where not has_function_privilege(rolname, 'pg_catalog.' || f, 'execute')),
	has_database_privilege(rolname, $3, 'connect')
	from pg_roles where rolname = $1`

func (x *examiner) roleRow(ctx context.Context) (sqlconn.Row, error) {
	var quoted []string
	for _, f := range checks.RewindFunctions() {
		quoted = append(quoted, `"`+f+`"`)
	}
	rows, err := x.query(ctx, roleSQL, x.Cfg.ReplicationUser, "{"+strings.Join(quoted, ",")+"}", x.Cfg.Database)
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	return rows[0], nil
}

func (x *examiner) checkRole(ctx context.Context) {
	const name = "replication role"
	row, err := x.roleRow(ctx)
	do := "on the primary: witness-agent doctor --fix"
	switch {
	case err != nil:
		x.Bad(name, "see the message", "%s", firstLine(err))
	case row == nil:
		x.Bad(name, do, "there is no role %s", x.Cfg.ReplicationUser)
	case !row.Bool(0) || !row.Bool(1):
		x.Bad(name, do, "%s lacks LOGIN or REPLICATION", x.Cfg.ReplicationUser)
	case !row.Bool(2) || row.Text(3) != "":
		x.Weak(name, do, "%s may replicate, but lacks privileges that pg_rewind needs (pg_checkpoint, %s)",
			x.Cfg.ReplicationUser, strings.Join(checks.RewindFunctions(), ", "))
	case !row.Bool(4):
		x.Weak(name, "grant connect on database "+x.Cfg.Database, "%s may not connect to %s, which a rewind needs",
			x.Cfg.ReplicationUser, x.Cfg.Database)
	default:
		x.Good(name, "%s may replicate and rewind", x.Cfg.ReplicationUser)
	}
}

// checkPartner connects to the partner as the mirror would.
func (x *examiner) checkPartner(ctx context.Context, partner string, data engine.Data) {
	const name = "partner"
	conn, err := x.DialPartner(ctx, partner, x.Cfg.Database, true)
	var refused *net.OpError
	switch {
	case errors.As(err, &refused) && errors.Is(err, unix.ECONNREFUSED):
		x.Weak(name, "nothing, if it was not cloned yet or is stopped; otherwise check its listen_addresses",
			"nothing listens at %s", partner)
		return
	case x.AwaitsPassword(err, data):
		x.Good(name, "%s accepts this host once its agent has provided the password", partner)
		return
	case sqlconn.HasCode(err, sqlconn.CodeNoLogin):
		host, _, _ := net.SplitHostPort(partner)
		x.Bad(name, "on "+host+", run: witness-agent doctor --fix --partner "+x.Cfg.Advertise,
			"%s does not let this host replicate: %s", partner, serverMessage(err))
		return
	case sqlconn.HasCode(err, sqlconn.CodeNoPassword):
		x.Bad(name, "copy the password from the partner's replication_passfile into this host's",
			"%s rejects the replication password: %s", partner, serverMessage(err))
		return
	case err != nil:
		x.Bad(name, "check the network and the partner's server log", "%s", strings.Join(strings.Fields(err.Error()), " "))
		return
	}
	defer sqlconn.CloseConn(ctx, conn)
	x.Good(name, "%s accepts replication connections as %s", partner, x.Cfg.ReplicationUser)
	id, err := sqlconn.Identify(ctx, conn)
	if err != nil {
		x.Bad(name, "see the message", "%s", firstLine(err))
		return
	}
	x.checkSystem(ctx, id, data)
	x.checkVersions(ctx, conn.ParameterStatus("server_version"))
	x.checkPartnerDatabase(ctx, partner)
}

// serverMessage returns PostgreSQL's message without the driver's list of attempts.
func serverMessage(err error) string {
	if reported, ok := errors.AsType[*pgconn.PgError](err); ok {
		return reported.Message
	}
	return firstLine(err)
}

func (x *examiner) checkSystem(ctx context.Context, id sqlconn.Identity, data engine.Data) {
	const name = "system identifier"
	if data != engine.DataPresent {
		x.Good(name, "the partner's is %s", id.SystemID)
		return
	}
	own, err := x.ReadControl(ctx, x.Cfg.DataDir)
	switch {
	case err != nil:
		x.Bad(name, "see the message", "%s", firstLine(err))
	case own.SystemID != id.SystemID:
		x.Bad(name, "on the future mirror: stop the server, and empty the data directory by moving its "+
			"contents away", "this host has %s, but the partner has %s: they are different databases",
			own.SystemID, id.SystemID)
	default:
		x.Good(name, "%s on both hosts", own.SystemID)
	}
}

func (x *examiner) checkVersions(ctx context.Context, theirs string) {
	const name = "versions"
	own, err := x.programVersion(ctx)
	fields := strings.Fields(theirs)
	switch {
	case err != nil || len(fields) == 0:
		x.Weak(name, "compare them", "own %q, partner %q", own, theirs)
	case instance.MajorOf(own) != instance.MajorOf(fields[0]):
		x.Bad(name, "install the same major version on both hosts", "%s here, %s there", own, fields[0])
	case own != fields[0]:
		x.Weak(name, "upgrade both to the newer version, the mirror first", "%s here, %s there", own, fields[0])
	default:
		x.Good(name, "%s on both hosts", own)
	}
}

// checkPartnerDatabase connects as pg_rewind would, and compares the clocks.
func (x *examiner) checkPartnerDatabase(ctx context.Context, partner string) {
	const name = "rewind from the partner"
	conn, err := x.DialPartner(ctx, partner, x.Cfg.Database, false)
	if err != nil {
		x.Weak(name, "on the partner: add a pg_hba.conf rule for database "+x.Cfg.Database+" (--fix does)", "%s",
			strings.Join(strings.Fields(err.Error()), " "))
		return
	}
	defer sqlconn.CloseConn(ctx, conn)
	if err := (checks.RejoinSource{Host: partner, Conn: conn}).TryRewind(ctx); err != nil {
		x.Weak(name, "on the primary: witness-agent doctor --fix", "%s cannot run pg_rewind on the partner: %s",
			x.Cfg.ReplicationUser, firstLine(err))
	} else {
		x.Good(name, "%s has the privileges for pg_rewind on the partner", x.Cfg.ReplicationUser)
	}
	began := clock.Now()
	rows, err := sqlconn.Query(ctx, conn, "select extract(epoch from clock_timestamp()) * 1000")
	took := clock.Since(began)
	if err != nil {
		x.Weak(name, "see the message", "%s", firstLine(err))
		return
	}
	var ms float64
	if _, err := fmt.Sscan(rows[0].Text(0), &ms); err != nil {
		return
	}
	ahead := time.UnixMilli(int64(ms)).Sub(began.Add(took / 2)).Round(time.Millisecond)
	if ahead.Abs() > clockTolerance+took {
		x.Weak("clock", "synchronize the clocks of both hosts; no decision depends on them, but logs and timestamps do",
			"the partner's is %v ahead", ahead)
		return
	}
	x.Good("clock", "the partner's is within %v", clockTolerance+took.Round(time.Millisecond))
}

// clockTolerance is the clock skew between the hosts above which the doctor warns.
const clockTolerance = time.Second
