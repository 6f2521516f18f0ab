package mirroring

import (
	"context"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// change is a statement for one database, and its target state.
type change struct {
	database  string
	statement sqlserver.Statement
	reached   func(database) bool
	// underway reports that the change is in progress. It is nil for an immediate change.
	underway func(database) bool
}

// applyChange sends a statement to the local or the partner's instance until the target state is read back.
func (e *Engine) applyChange(ctx context.Context, client *sqlserver.Client, a change) error {
	_, err := sqlserver.Achieve(ctx, e.Instance, client, sqlserver.Change[database]{
		Statement: a.statement, Reached: a.reached, Underway: a.underway, MayPass: isTransient, Unanswered: e.Settle,
		Look:  func(ctx context.Context) (database, error) { return e.readBack(ctx, client, a.database) },
		Shown: func(d database) string { return a.database + " is still " + d.Role + ", " + d.State },
	})
	return err
}

// isTransient reports whether the statement may succeed on a retry, or may already have succeeded.
func isTransient(err error) bool {
	switch sqlserver.ClassOf(err) {
	case sqlserver.ClassRetry, sqlserver.ClassPrecondition, sqlserver.ClassUnreachable, sqlserver.ClassDone:
		return true
	default:
		return false
	}
}

// readBack rereads one database. Locally it uses a full poll, which also updates the stored state.
func (e *Engine) readBack(ctx context.Context, client *sqlserver.Client, name string) (database, error) {
	if client == e.Client {
		l, err := e.poll(ctx)
		if err != nil {
			return database{}, err
		}
		d, ok := l.byName(name)
		if !ok {
			return database{}, fmt.Errorf("%s is not mirrored any more", name)
		}
		return d, nil
	}
	unit, err := e.readPartner(ctx, client)
	if err != nil {
		return database{}, err
	}
	d, ok := snapshot{unit: unit}.byName(name)
	if !ok {
		return database{}, fmt.Errorf("%s is not mirrored on %s", name, client.Address())
	}
	return d, nil
}

// manualFailover switches roles without data loss. Send it to the principal.
func manualFailover(name string) change {
	return change{
		database: name, statement: sqlserver.PartnerFailover(name), reached: database.isMirror,
		underway: func(d database) bool {
			return d.isRecovering() ||
				(d.isPrincipal() && (d.State == sqlserver.StatePendingFailover || d.State == sqlserver.StateSynchronizing))
		},
	}
}

// resumeSession resumes a suspended session. Send it to the principal.
func resumeSession(name string) change {
	return change{
		database: name, statement: sqlserver.PartnerResume(name), reached: func(d database) bool { return d.Connected() },
	}
}

// setSafetyFull makes commits wait for the mirror's disk.
func setSafetyFull(name string) change {
	return change{
		database: name, statement: sqlserver.SafetyFull(name),
		reached: func(d database) bool { return d.isPrincipal() && d.Safety == sqlserver.SafetyIsFull },
	}
}
