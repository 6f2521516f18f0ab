//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/backup"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// The server accepts an acknowledgment from any semi-synchronous replica, and a former mirror reconnects by itself. So
// the privilege to read the binlog decides who can acknowledge (rule R19):
//
//   - Replicas share one account. Follow turns acknowledgments off before it configures that account.
//   - A mirror has a dedicated account, which has the privilege only while that host is this server's mirror.
//   - The shared account keeps the privilege until this host gets a second partner. So two hosts need no other account,
//     and the first replica does not interrupt the mirror. Follow never chooses it in a pair with replicas.
//
// The changes are not replicated, so they work while commits wait. Each server makes its own before it holds commits.

const (
	// admissionInterval is the time between two checks of a primary's accounts, which an administrator may change.
	admissionInterval = 30 * time.Second
	// admissionRetryInterval applies instead after a failure.
	admissionRetryInterval = time.Second
	// admissionTimeout bounds one change of the accounts.
	admissionTimeout = 5 * time.Second
)

// admission is the state of the replication accounts.
type admission struct {
	changing sync.Mutex // held while the accounts are read and changed
	drained  string     // the run in which the shared account's sessions were terminated; guarded by changing

	mu       sync.Mutex
	underway bool
	subject  string    // the run, epoch and mirror of the last attempt
	next     time.Time // when to repeat it
	err      error
	open     string // the run in which replicas were admitted
}

// recordPartner records the host that this one replicates from or, unless mirror is empty, has as its mirror.
func (e *Engine) recordPartner(host, mirror string) error {
	t := e.currentTopology()
	return e.inst.UpdateMeta(func(n *instance.Meta) {
		if host == "" || n.Role == "" {
			return
		}
		if n.Partner != host && (n.Partner != "" || len(t.Hosts) > 0) {
			n.Dedicated = true
		}
		n.Partner = host
		if mirror == "" || strings.HasSuffix(mirror, "=") { // The instance may be unknown.
			return
		}
		n.Dedicated = n.Dedicated || (n.Mirror != "" && n.Mirror != mirror)
		n.Mirror = mirror
		if t.Primary == t.Self {
			n.Epoch = t.Epoch
		}
	})
}

// accountChange is one pass over a server's replication accounts.
type accountChange struct {
	conf.Accounts
	session   *sqlconn.Session
	password  string
	logins    []sqlconn.Login
	dedicated bool // as in instance.Meta
}

// admissionMode is what updateAccounts does after it has excluded all former mirrors.
type admissionMode int

const (
	admitNobody   admissionMode = iota // the least that a primary must do before it holds commits
	admitAll                           // a primary's mirror and replicas
	admitReplicas                      // on a host that follows, so that its promotion has nothing to revoke
)

// updateAccounts returns nil when no host other than the mirror can acknowledge commits.
func (e *Engine) updateAccounts(ctx context.Context, r *process.Run, s *sqlconn.Session, mode admissionMode) error {
	e.admission.changing.Lock()
	defer e.admission.changing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	var mirror engine.Peer
	if mode != admitReplicas {
		mirror = e.currentMirror()
	}
	if err := e.recordPartner(mirror.Host, mirror.Mirror); err != nil {
		return err
	}
	c := &accountChange{Accounts: e.accountsFor(mirror), session: s}
	err := e.readAccounts(ctx, c)
	if !c.dedicated && !e.hasReplicas() {
		return nil // Two hosts that have always been partners use only the shared account.
	}
	if err == nil {
		err = e.excludeFormerMirrorsLocked(ctx, r, c)
	}
	if err == nil && mode == admitAll {
		err = c.grantStreaming(ctx, c.Mirror())
	}
	if err == nil && mode != admitNobody {
		err = c.grantStreaming(ctx, c.Replica())
	}
	if sqlconn.HasCode(err, sqlconn.CodeLockTimeout) && mode != admitReplicas && c.isMirrorPending() {
		e.backups.cancelReplicas(errors.New("its lock keeps the primary from admitting the mirror"))
	}
	return err
}

// readAccounts fills in c. A clone inherits the accounts without the metadata, so they too can require dedicated ones.
func (e *Engine) readAccounts(ctx context.Context, c *accountChange) (err error) {
	c.dedicated, c.password = e.inst.ReadMeta().Dedicated, e.Password("")
	c.logins, err = c.session.Logins(ctx, c.Shared, c.password)
	if err != nil {
		return err
	}
	if c.dedicated || !c.streams(c.Replica()) || c.streams(c.Shared) {
		return nil
	}
	c.dedicated = true
	return e.inst.UpdateMeta(func(n *instance.Meta) { n.Dedicated = true })
}

// streams reports whether user had the privilege when the pass began.
func (c *accountChange) streams(user string) bool {
	return slices.ContainsFunc(c.logins, func(l sqlconn.Login) bool { return l.User == user && l.Streams })
}

// isMirrorPending reports whether the accounts are known not to admit the mirror.
func (c *accountChange) isMirrorPending() bool { return c.logins != nil && !c.streams(c.Mirror()) }

// isExcluded reports whether a former mirror may be configured with this account.
func (c *accountChange) isExcluded(user string) bool {
	return (user == c.Shared && c.dedicated) || (c.IsDedicated(user) && user != c.Mirror())
}

// excludeFormerMirrorsLocked revokes their privilege and terminates their sessions, which would keep it.
func (e *Engine) excludeFormerMirrorsLocked(ctx context.Context, r *process.Run, c *accountChange) error {
	a := &e.admission
	for _, l := range c.logins {
		if !l.Streams || !c.isExcluded(l.User) {
			continue
		}
		if l.User == c.Shared {
			a.drained = ""
		}
		if err := c.session.RevokeStreaming(ctx, l); err != nil {
			return err
		}
	}
	// A session that has only logged in may still request the binlog. Other agents query this server with the shared
	// account, so its sessions are terminated only once.
	err := terminateReceivers(ctx, c.session, func(s sqlconn.Row) bool {
		agent := s["user"] == c.Shared && (a.drained == r.ID || strings.Contains(s["info"], backup.RequestMark))
		return c.isExcluded(s["user"]) && (s.IsBinlogDump() || !agent)
	})
	if err != nil {
		return fmt.Errorf("disconnect former mirrors: %w", err)
	}
	if c.dedicated {
		a.drained = r.ID
	}
	return nil
}

// terminateReceivers terminates the chosen sessions, and waits for the dump threads among them.
func terminateReceivers(ctx context.Context, session *sqlconn.Session, chosen func(sqlconn.Row) bool) error {
	killed, err := session.KillWhere(ctx, chosen)
	// A dump thread counts as a semi-synchronous replica until it has exited.
	for killed = slices.DeleteFunc(killed, sqlconn.Row.IsClient); err == nil && len(killed) > 0; {
		if err = clock.Sleep(ctx, pollInterval); err == nil {
			killed, err = session.KillWhere(ctx, func(s sqlconn.Row) bool {
				return slices.ContainsFunc(killed, func(dump sqlconn.Row) bool { return dump["id"] == s["id"] })
			})
		}
	}
	return err
}

// grantStreaming admits user from the same hosts as the shared account.
func (c *accountChange) grantStreaming(ctx context.Context, user string) error {
	if c.password == "" {
		return instance.ErrNoPassword
	}
	for _, model := range c.logins {
		l := sqlconn.Login{User: user, Host: model.Host}
		if i := slices.IndexFunc(c.logins, func(o sqlconn.Login) bool { return o.User == user && o.Host == l.Host }); i >= 0 {
			l = c.logins[i]
		}
		if model.User != c.Shared || (l.Streams && l.Current && l.Open) {
			continue
		}
		if err := c.session.GrantStreaming(ctx, l, c.Shared, c.password); err != nil {
			return fmt.Errorf("admit %s@%s: %w", user, l.Host, err)
		}
	}
	return nil
}

// startAdmission updates a primary's accounts in the background, if that is due. It changes nothing before this agent
// has promoted the run, because the host may no longer be the primary.
func (e *Engine) startAdmission(ctx context.Context, r *process.Run) {
	if e.promoted.Load() != r || (!e.hasReplicas() && !e.inst.ReadMeta().Dedicated) {
		return
	}
	a := &e.admission
	subject := fmt.Sprint(r.ID, e.currentTopology().Epoch, e.accounts())
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.underway || (subject == a.subject && clock.Now().Before(a.next)) {
		return
	}
	a.underway = e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
		err := e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
			return e.updateAccounts(ctx, r, s, admitAll)
		})
		a.mu.Lock()
		defer a.mu.Unlock()
		a.underway, a.subject, a.err, a.next = false, subject, err, clock.Now().Add(admissionRetryInterval)
		if err == nil {
			a.open, a.next = r.ID, clock.Now().Add(admissionInterval)
		}
	})
}

// observeAdmission keeps a primary's accounts up to date, and reports whether replicas can connect.
func (e *Engine) observeAdmission(ctx context.Context, r *process.Run, state *engine.State) {
	e.startAdmission(ctx, r)
	a := &e.admission
	replicas := e.hasReplicas()
	a.mu.Lock()
	defer a.mu.Unlock()
	state.ReplicasWait = replicas && a.open != r.ID
	if a.err != nil && (replicas || e.inst.ReadMeta().Dedicated) {
		warn(state, warning.ReplicationAccounts.With(
			"a new mirror or replica cannot connect, because the accounts cannot be updated: "+a.err.Error(),
			"end any backup that holds a lock, and grant ALL PRIVILEGES WITH GRANT OPTION to "+e.cfg.User))
	}
}

// disconnectReplicas terminates the sessions of the pair's replicas, which reconnect by themselves. It is best effort.
func (e *Engine) disconnectReplicas(ctx context.Context) {
	if !e.hasReplicas() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, quickQueryTimeout)
	defer cancel()
	replica := e.accounts().Replica()
	if _, err := e.adminConn.KillWhere(ctx, func(s sqlconn.Row) bool { return s["user"] == replica }); err != nil {
		e.log.WarnContext(ctx, "could not disconnect the replicas", slog.Any("error", err))
	}
}
