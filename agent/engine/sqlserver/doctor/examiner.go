// Package doctor checks the preconditions of the SQL Server engines, for "witness-agent doctor".
//
// gather.go reads the instances and the host into facts and changes nothing. The judge*.go files turn facts into checks
// and are pure. A check that could not be made is never good. Rules that an engine applies while it runs come from that
// engine, so that the two cannot disagree.
package doctor

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/agent/warning"
)

// defaultLease is the lease of the default timing profile. It is assumed until the instance is in a pair.
const defaultLease = 3 * time.Second

// Examiner examines one instance. It needs no running agent and does not disturb one.
type Examiner struct {
	settings
	system system
}

var _ engine.Examiner = (*Examiner)(nil)

// settings holds the instance's settings from the agent's configuration and its pair.
type settings struct {
	config        sqlserver.Config
	mode          sqlserver.Mode
	exclusiveGate bool
	lease         time.Duration
}

// New returns the examiner of an instance. exclusiveGate is the instance's gate.exclusive.
func New(config sqlserver.Config, mode sqlserver.Mode, exclusiveGate bool) *Examiner {
	return &Examiner{
		settings: settings{config: config, mode: mode, exclusiveGate: exclusiveGate, lease: defaultLease},
		system:   system{findInstalled: service.FindInstalled, inspectService: inspectService, kernel: kernelRelease},
	}
}

// SetLease sets the lease of the instance's pair, which PARTNER TIMEOUT and a write lease must suit.
func (e *Examiner) SetLease(lease time.Duration) { e.lease = lease }

// Examine checks every precondition.
func (e *Examiner) Examine(ctx context.Context, partner engine.Partner) []engine.Check {
	return evaluateFacts(e.gatherFacts(ctx, partner))
}

// Mend makes the changes that affect neither clients nor the roles: it restricts the password file's permissions,
// raises a PARTNER TIMEOUT that is too short, and creates the probe table. Everything else restarts something,
// changes how commits behave or needs an administrator's login, so Examine only prints it.
func (e *Examiner) Mend(ctx context.Context, _ string, dry bool) []engine.Fix {
	f := e.gatherFacts(ctx, engine.Partner{})
	var done []engine.Fix
	if f.host.passwordFileOpen {
		m := engine.Fix{What: "close the password file to other users", How: chmodCommand(e.config.PasswordFile)}
		if !dry {
			m.Err = os.Chmod(e.config.PasswordFile, 0o600)
		}
		done = append(done, m)
	}
	client := sqlserver.NewClient(e.config, e.config.ConnectAddress())
	defer client.Close()
	for _, r := range safeRepairs(f) {
		m := engine.Fix{What: r.what, How: r.statement.String()}
		if !dry {
			_, m.Err = client.Admin(ctx, r.statement)
		}
		done = append(done, m)
	}
	return done
}

// Close does nothing: each call closes its own connections.
func (e *Examiner) Close() {}

// repair is a statement that Mend may run on the local instance.
type repair struct {
	what      string
	statement tsql.Statement
}

// safeRepairs selects the safe repairs that the agent's login may make on this instance.
func safeRepairs(f facts) []repair {
	if f.local.err != nil || !f.local.Sysadmin {
		return nil
	}
	var list []repair
	for _, p := range f.sessionProblems() {
		if p.Code == warning.PartnerTimeoutShort.Code && p.session.Role == sqlserver.RolePrincipal && p.session.Connected() {
			list = append(list, repair{"raise PARTNER TIMEOUT of " + p.session.Database, tsql.Statement{Text: p.Command}})
		}
	}
	for _, p := range f.probes {
		if p.isMissing() {
			for _, s := range tsql.CreateProbe(p.database, "") {
				list = append(list, repair{"create the probe table in " + p.database, s})
			}
		}
	}
	return list
}

func discardLog() *slog.Logger { return slog.New(slog.DiscardHandler) }
