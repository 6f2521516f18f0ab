//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// upstream is the state that the primary reported.
type upstream struct {
	systemID string
	position binlog.Position
	history  binlog.History
	applied  binlog.Position // by replication, before it became the primary
	readOnly bool            // read_only is on
}

// tables returns the transactions that the primary has. Its binlog may lack a domain that has been idle since a clone.
func (u upstream) tables() binlog.History {
	logged := u.history.End()
	idle := maps.Clone(u.applied)
	maps.DeleteFunc(idle, func(domain uint32, _ binlog.GTID) bool { return logged[domain].Sequence > 0 })
	return tableHistory(u.history, u.applied, true).With(idle)
}

// isReceiving reports whether the running server already receives from this peer in the wanted role, and needs nothing
// but perhaps a start of its applier.
func (f *rejoin) isReceiving(ctx context.Context) (at sqlconn.ReplicaStatus, _ bool, err error) {
	f.wantsReconnect.Store(false) // This call decides.
	quick, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, quickQueryTimeout))
	defer cancel()
	at, err = f.adminConn.ReplicaStatus(quick)
	if errors.Is(err, sqlconn.ErrNotReady) || errors.Is(err, context.DeadlineExceeded) {
		return at, false, nil
	}
	if err != nil || !isAddressOf(quick, at.Address, f.peer) || !at.HasRole(f.peer.Async, f.peer.Delay) {
		return at, false, err
	}
	found, err := f.adminConn.QueryRow(quick, "select @@global.rpl_semi_sync_master_enabled as held, "+
		"@@global.gtid_slave_pos as applied, "+sqlconn.ErrantColumns)
	// Deciding whether a filter was removed requires querying the primary.
	was := f.inst.ReadMeta()
	if err != nil || !at.IsReceiving(found) || was.Role != instance.WasMirror || was.Behind || was.Filtered != "" ||
		was.PowerLost || f.rebootedUnsynced(was) || f.isOutsider(was) {
		return at, false, err
	}
	if !at.Applying {
		// The relay log must be replayed from an earlier point or fetched again, which needs a stopped receiver.
		logged, applied, err := sqlconn.GTIDStateIn(found)
		if err != nil || binlog.MayBeUnexecuted(applied, logged.End()) || at.ApplyCode == sqlconn.CodeRelayLogRead {
			return at, false, err
		}
	}
	if f.shouldReconnect(ctx, f.adminConn, f.peer, at) {
		return at, false, nil
	}
	if !f.peer.Verify {
		return at, true, nil
	}
	err = f.checkPrimaryAnswers(ctx)
	return at, err == nil && was.SystemID == f.up.systemID && f.up.history.HasAll(at.Received), err
}

// queryPrimary reads the primary's system ID and GTID state.
func (f *rejoin) queryPrimary(ctx context.Context) error {
	// A step in State makes the mirror unpromotable, so it is set only once the primary has responded. Otherwise waiting
	// for a hung or lost primary would block the failover.
	step := engine.Progress{Step: "attach", Detail: "asks " + f.peer.Host + " for its position"}
	if f.progress != nil {
		f.progress(step)
	}
	err := f.checkPrimaryAnswers(ctx)
	if err == nil {
		f.setStep(step.String())
	}
	return err
}

// checkPrimaryAnswers is queryPrimary for a mirror that stays promotable.
func (f *rejoin) checkPrimaryAnswers(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, instance.PartnerTimeout, errors.New("timed out"))
	defer cancel()
	err := f.readUpstream(ctx)
	if errors.Is(err, sqlconn.ErrNotReady) { // A primary that gets another mirror terminates these sessions once.
		err = f.readUpstream(ctx)
	}
	f.primarySilent = err != nil && !errors.Is(err, sqlconn.ErrRefused)
	return err
}

func (f *rejoin) readUpstream(ctx context.Context) error {
	if pin, _ := f.inst.Pin(f.peer.Address); !pin.IsKnown() {
		_, _ = f.inst.UpdatePin(ctx, f.peer) // requirePin reports a failure before any rows are requested.
	}
	s, err := f.inst.ConnectPartner(ctx, f.peer)
	if err != nil {
		return err
	}
	defer s.Close()
	f.up.systemID, err = s.SystemID(ctx)
	if err != nil {
		return fmt.Errorf("query %s: %w", f.peer.Host, err)
	}
	found, err := s.QueryRow(ctx, `select @@global.gtid_binlog_pos as position, @@global.gtid_binlog_state as history,
		@@global.gtid_slave_pos as applied, `+sqlconn.ReadOnlyColumn)
	if err != nil {
		return fmt.Errorf("query %s: %w", f.peer.Host, err)
	}
	f.up.readOnly = found["closed"] == "1"
	f.up.position, err = binlog.ParsePosition(found["position"])
	if err != nil {
		return fmt.Errorf("query %s: %w", f.peer.Host, err)
	}
	f.up.applied, err = binlog.ParsePosition(found["applied"])
	if err != nil {
		return fmt.Errorf("query %s: %w", f.peer.Host, err)
	}
	f.up.history, err = binlog.ParseHistory(found["history"])
	if err != nil {
		return fmt.Errorf("query %s: %w", f.peer.Host, err)
	}
	switch {
	case f.up.systemID == "":
		return fmt.Errorf("the database on %s is not initialized for a pair yet", f.peer.Host)
	case f.peer.SystemID != "" && f.up.systemID != f.peer.SystemID: // A clone would adopt that ID.
		return fmt.Errorf("the server at %s has the ID %s instead of the pair's, %s; see the warnings of %s, whose agent "+
			"restores the ID after a dump has replaced it", f.peer.Address, f.up.systemID, f.peer.SystemID, f.peer.Host)
	case f.up.readOnly:
		return fmt.Errorf("the server on %s is read-only, so it is not the primary yet", f.peer.Host)
	}
	return nil
}

// admissionPollInterval is the time between two logins at a primary that has not admitted this host yet.
const admissionPollInterval = 100 * time.Millisecond

// awaitAdmission returns the account with which this host streams, once the primary admits it; see admission.go.
func (f *rejoin) awaitAdmission(ctx context.Context) (string, error) {
	password, err := f.inst.ReplicationPassword()
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, instance.PartnerTimeout, errors.New("timed out"))
	defer cancel()
	accounts := f.accountsFor(f.peer)
	user := accounts.Mirror()
	var errShared error
	if f.peer.Async {
		user = accounts.Replica()
	} else if !f.hasReplicas() {
		errShared = f.inst.CheckStreaming(ctx, f.peer.Address, accounts.Shared, password)
		if !errors.Is(errShared, instance.ErrNoStreaming) {
			return accounts.Shared, errShared
		}
	}
	err = f.inst.CheckStreaming(ctx, f.peer.Address, user, password)
	for refusal := err; isNotAdmitted(err); {
		if clock.Sleep(ctx, admissionPollInterval) == nil {
			err = f.inst.CheckStreaming(ctx, f.peer.Address, user, password)
		}
		if ctx.Err() != nil {
			return "", fmt.Errorf("%s has not admitted this host in its role; see that host's warnings: %w", f.peer.Host,
				errors.Join(errShared, refusal))
		}
	}
	return user, err
}
