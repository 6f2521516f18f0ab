//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Open sessions keep their privileges, and a mirror that streams needs neither its account nor the pair's ID. So a pair
// keeps running after a hardening script or a restored dump has removed what the next rejoin needs. Each host therefore
// checks the agent's privileges on a new session. A primary also checks the agent's tables and the replication account,
// and restores them through the binlog. A mirror's own tables are restored by its promotion.

const (
	// ownCheckInterval is the time between two rounds. A fault is repaired once two rounds have found it unchanged.
	ownCheckInterval = 5 * time.Second
	// ownCheckTimeout bounds a round. It is long, because the server keeps the thread of a query that was given up.
	ownCheckTimeout = time.Minute
	// A repair that has not helped is repeated after a delay that doubles from firstRepairDelay to maxRepairDelay.
	firstRepairDelay = 10 * time.Second
	maxRepairDelay   = 10 * time.Minute
	// restoreIdleTimeout is how long a session in the agent's database may be idle and still count as a restore.
	restoreIdleTimeout = 10 * time.Second
)

// ownChecks is the state of those checks.
type ownChecks struct {
	poller background.Poller[[]engine.Warning]
	repair background.Job // stopped before the server gives up the primary's role
	// refusedByPartner is true if the partner's server did not accept this host's replication password, as of the last
	// probe.
	refusedByPartner atomic.Bool

	// Only the current round uses these.
	grants          string // those with which errPrivileges was found
	errPrivileges   error
	tables, account fault
}

// fault is something that the agent has to repair, and when.
type fault struct {
	text  string // "": none
	next  time.Time
	delay time.Duration
	err   error // of the last repair
}

// update records what a round has found, and reports whether a repair is due.
func (f *fault) update(text string) bool {
	if text != f.text {
		*f = fault{text: text} // Whatever has caused it may not have finished.
		return false
	}
	return text != "" && !clock.Now().Before(f.next)
}

// ownWarnings returns the result of the latest round, and starts the next one if it is due. state must have the
// mirror's status.
func (e *Engine) ownWarnings(ctx context.Context, r *process.Run, state *engine.State) []engine.Warning {
	c := &e.health.own
	primary := state.Role == engine.RolePrimary
	doubtMirror := (state.Mirror.Attached && c.refusedByPartner.Load()) || slices.ContainsFunc(state.Warnings,
		func(w engine.Warning) bool { return w.Code == warning.MirrorPositionUnknown.Code })
	// The other checks report a server that hangs or refuses the session, so the last findings simply stay.
	found, _ := c.poller.Latest(ctx, background.Check[[]engine.Warning]{
		Subject: fmt.Sprint(r.ID, primary), Interval: ownCheckInterval, Timeout: ownCheckTimeout,
		StaleTimeout: ownCheckTimeout, Start: e.tasks.Until(r.Gone),
		Run: func(ctx context.Context) []engine.Warning {
			if !primary {
				c.tables = fault{}
				c.account = fault{}
			}
			err := e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
				s.SetQuiet()
				if err := e.checkPrivileges(ctx, s); err != nil || !primary {
					return err
				}
				return errors.Join(e.checkOwnTables(ctx, r, s), e.checkOwnAccount(ctx, r, s, doubtMirror))
			})
			if err != nil {
				e.log.DebugContext(ctx, "the check of the agent's tables and accounts did not finish", slog.Any("error", err))
			}
			return c.describeFindings(e.cfg.User)
		},
	})
	return found
}

func (c *ownChecks) describeFindings(user string) (found []engine.Warning) {
	grantAll := "grant ALL PRIVILEGES WITH GRANT OPTION to " + user
	if c.errPrivileges != nil {
		found = append(found, warning.AgentPrivileges.With(
			"the agent could not manage this server after its next restart: "+c.errPrivileges.Error(), grantAll))
	}
	if f := c.tables; f.text != "" {
		remedy := "the agent restores its tables once no session uses them; leave " + sqlconn.Schema + " out of dumps"
		if f.err != nil {
			remedy = "the agent retries a repair that has failed: " + f.err.Error()
		}
		found = append(found, warning.AgentTablesDamaged.With("no standby could rejoin, because "+f.text, remedy))
	}
	if f := c.account; f.err != nil {
		found = append(found, warning.ReplicationAccounts.With(f.text+", and the agent cannot restore it: "+f.err.Error(),
			"end any backup that holds a lock, and "+grantAll))
	}
	return found
}

// tryPrivileges fails unless a session may do what a change of roles needs.
func tryPrivileges(ctx context.Context, s *sqlconn.Session) error {
	return s.TryPrivileges(ctx, trySemiSync, tryReadOnly, tryServerID, trySyncLog, tryInnoDB, tryApplier, tryKill,
		tryReload)
}

// checkPrivileges tries the privileges whenever the grants have changed. An audit log would record every attempt.
func (e *Engine) checkPrivileges(ctx context.Context, s *sqlconn.Session) error {
	c := &e.health.own
	rows, err := s.Query(ctx, "show grants") // Setting up the session takes privileges too.
	grants := fmt.Sprint(rows)
	if err == nil && grants == c.grants {
		return nil
	}
	if err == nil {
		err = e.inst.WithSession(ctx, tryPrivileges) // s has those of its login, which may precede these grants.
	}
	if err != nil && !sqlconn.HasCode(err, sqlconn.CodeNoPrivilege) {
		return err
	}
	c.grants = grants
	c.errPrivileges = err
	return nil
}

// checkLoginForSwitchover keeps a switchover from stopping a server that the agent could not manage afterwards. The
// periodic checks may not have seen a recent change. Any other handover is needed whatever follows.
func (e *Engine) checkLoginForSwitchover(ctx context.Context, peer engine.Peer) error {
	if !peer.Switchover {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, quickQueryTimeout))
	defer cancel()
	err := e.inst.WithSession(ctx, tryPrivileges)
	if sqlconn.IsLoginError(err) || sqlconn.HasCode(err, sqlconn.CodeNoPrivilege) {
		return fmt.Errorf("the agent could not manage this server after its restart: %w; let %s log in over %s with all "+
			"privileges", err, e.cfg.User, e.cfg.Socket)
	}
	return nil
}

// checkOwnTables checks the agent's tables on a primary, and repairs them unless a restore is writing them.
func (e *Engine) checkOwnTables(ctx context.Context, r *process.Run, s *sqlconn.Session) error {
	f := &e.health.own.tables
	id := e.inst.ReadMeta().SystemID
	if id == "" {
		return nil // The server has not been promoted yet.
	}
	damage, err := findTableDamage(ctx, s, id)
	if err != nil || !f.update(damage.String()) {
		return err
	}
	if all, err := s.ProcessList(ctx); err != nil || slices.ContainsFunc(all, mayRestoreOwnTables) {
		return err
	}
	if ok, err := canCommit(ctx, s); !ok {
		f.err = errors.New("commits wait for a mirror; if the pair is strict, turn that off until it has one")
		return err
	}
	e.repairFault(ctx, r, f, func(ctx context.Context, s *sqlconn.Session) error {
		if err := damage.repair(ctx, s); err != nil || e.inst.ReadMeta().Events == eventsAll {
			return err
		}
		return s.RecordEvents(ctx)
	})
	return nil
}

// mayRestoreOwnTables reports whether a session of the process list works in the agent's database, which the agent's
// own sessions never select. A restore fails if a table reappears between its DROP and its CREATE.
func mayRestoreOwnTables(session sqlconn.Row) bool {
	idle, _ := strconv.Atoi(session["time"])
	return session["db"] == sqlconn.Schema &&
		(session["command"] != "Sleep" || time.Duration(idle)*time.Second < restoreIdleTimeout)
}

// checkOwnAccount restores the replication account if it was changed on this primary, or if the mirror refuses it.
func (e *Engine) checkOwnAccount(ctx context.Context, r *process.Run, s *sqlconn.Session, doubtMirror bool) error {
	password := e.Password("")
	if password == "" {
		return nil // The promotion generates it.
	}
	logins, err := e.readSharedLogins(ctx, s, password)
	if err != nil {
		return err
	}
	mirrorRefuses := false
	if address := e.currentMirror().Address; doubtMirror && address != "" {
		err := e.inst.CheckRejoin(ctx, address, password)
		mirrorRefuses = isNotAdmitted(err)
		if err == nil && e.mirror.checkFollows() != nil {
			e.mirror.close() // Its session may reconnect with a password that has been replaced since.
		}
	}
	text := ""
	if slices.ContainsFunc(logins, func(l sqlconn.Login) bool { return !e.isIntact(l) }) {
		text = "the account " + e.cfg.ReplicationUser + " was changed or dropped"
	} else if mirrorRefuses {
		text = "the mirror refuses the account " + e.cfg.ReplicationUser
	}
	if f := &e.health.own.account; f.update(text) {
		e.repairFault(ctx, r, f, func(ctx context.Context, s *sqlconn.Session) error {
			return e.restoreAccount(ctx, s, mirrorRefuses)
		})
	}
	return nil
}

// repairFault runs a repair if this agent has made the run the primary. The agent's account can write despite
// read_only, so a repair must neither begin nor continue after stopDeferred.
func (e *Engine) repairFault(ctx context.Context, r *process.Run, f *fault, repair sqlconn.Func) {
	job := &e.health.own.repair
	job.Start(ctx, e.tasks.Until(r.Gone), func(ctx context.Context) {
		if e.promoted.Load() != r || e.unpaired.Load() {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, ownCheckTimeout)
		defer cancel()
		f.err = e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
			if err := s.ExecAll(ctx, "set session lock_wait_timeout = 1"); err != nil {
				return err
			}
			return repair(ctx, s)
		})
		if f.err == nil {
			e.log.WarnContext(ctx, "restored what the agent keeps in the database", slog.String("fault", f.text))
			e.health.own.poller.Expire()
		}
		if !sqlconn.HasCode(f.err, sqlconn.CodeLockTimeout) {
			f.delay = min(max(2*f.delay, firstRepairDelay), maxRepairDelay)
			f.next = clock.Now().Add(f.delay)
		}
	})
	if done := job.Done(); done != nil {
		<-done
	}
}
