package conformance

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

func (r *run) createMirroring() []step {
	r.databases = numberedNames("db", r.Databases)
	r.groups = nil
	r.printProgress("creating and mirroring %d databases", len(r.databases))
	steps := r.createDatabases()
	for _, database := range r.databases {
		steps = append(steps, r.copyToMirror(database),
			r.b.admin(tsql.SetPartner(database, r.a.endpointURL())), r.a.admin(tsql.SetPartner(database, r.b.endpointURL())))
	}
	return append(steps, r.awaitSynchronized(r.a))
}

// copyToMirror restores a database and its log on the second server, through the shared directory.
func (r *run) copyToMirror(database string) step {
	return func(ctx context.Context) error {
		files, err := r.a.client().Admin(ctx, tsql.DatabaseFiles(database))
		if err != nil {
			return err
		}
		full, log := backupFiles(r.a.BackupDir, database)
		fullThere, logThere := backupFiles(r.b.BackupDir, database)
		moves := tsql.Moves(database, files, r.b.dataPath, r.b.logPath)
		err = r.do(ctx, r.a.admin(tsql.BackupDatabase(database, full), tsql.BackupLog(database, log)),
			r.b.admin(tsql.RestoreDatabase(database, fullThere, moves...), tsql.RestoreLog(database, logThere)))
		if err != nil {
			return fmt.Errorf("copy %s through --backup-dir, which both instances must be able to use: %w", database, err)
		}
		if err := r.a.admin(r.a.deleteBackup(full), r.a.deleteBackup(log))(ctx); err != nil {
			r.printProgress("delete %s and %s yourself afterwards: %v", full, log, err)
		}
		return nil
	}
}

func (r *run) resetMirroring() []step {
	failBack := r.await("fail back", func(ctx context.Context) error {
		sessions, err := r.readSessions(ctx, r.b)
		for _, session := range sessions {
			if err == nil && session.Role == sqlserver.RolePrincipal {
				err = r.b.exec(sqlserver.PartnerFailover(session.Database))(ctx)
			}
		}
		return err
	})
	return []step{failBack, r.awaitSynchronized(r.a)}
}

// partnerOf returns the other of the first two servers.
func (r *run) partnerOf(s *server) *server {
	if s == r.a {
		return r.b
	}
	return r.a
}

// readSessions returns the mirroring sessions on s in the order of r.databases, or an error if one is missing.
func (r *run) readSessions(ctx context.Context, s *server) ([]sqlserver.MirroringRow, error) {
	rows, err := s.client().Mirroring(ctx)
	if err != nil {
		return nil, err
	}
	var sessions []sqlserver.MirroringRow
	for _, database := range r.databases {
		i := slices.IndexFunc(rows, func(row sqlserver.MirroringRow) bool { return row.Database == database })
		if i < 0 {
			return nil, fmt.Errorf("%s is not mirrored on %s", database, s.name)
		}
		sessions = append(sessions, rows[i])
	}
	return sessions, nil
}

// sessionsAre waits until every session on s has the role and one of the states; with none given, any state.
func (r *run) sessionsAre(s *server, role string, states ...string) step {
	what := strings.TrimSpace(fmt.Sprintf("wait for %s to be %s %s", s.name, role, strings.Join(states, " or ")))
	return r.await(what, func(ctx context.Context) error {
		sessions, err := r.readSessions(ctx, s)
		for _, session := range sessions {
			if session.Role != role || (len(states) > 0 && !slices.Contains(states, session.State)) {
				return fmt.Errorf("%s is %s %s", session.Database, session.Role, session.State)
			}
		}
		return err
	})
}

// awaitSynchronized waits until both partners show every session as SYNCHRONIZED.
func (r *run) awaitSynchronized(principal *server) step {
	return r.all(r.sessionsAre(principal, sqlserver.RolePrincipal, sqlserver.StateSynchronized),
		r.sessionsAre(r.partnerOf(principal), sqlserver.RoleMirror, sqlserver.StateSynchronized))
}

// resumeAfterForce resumes the sessions once the former principal has become a suspended mirror.
func (r *run) resumeAfterForce(principal *server) step {
	return r.all(r.sessionsAre(r.partnerOf(principal), sqlserver.RoleMirror, sqlserver.StateSuspended),
		r.await("resume", principal.exec(statementsFor(r.databases, sqlserver.PartnerResume)...)),
		r.awaitSynchronized(principal))
}

// withSafetyOff makes the first session asynchronous and runs steps, unless the edition has no such sessions.
func (r *run) withSafetyOff(steps ...step) step {
	return func(ctx context.Context) error {
		if r.a.engineEdition == tsql.EditionStandard {
			r.addFinding("Standard edition has no SAFETY OFF")
			return nil
		}
		return r.do(ctx, r.a.admin(tsql.SafetyOff(r.databases[0])), r.all(steps...))
	}
}
