package conformance

import (
	"context"
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// partnerTimeoutSeconds is SQL Server's default PARTNER TIMEOUT.
const partnerTimeoutSeconds = 10

func mirroringQuestions() []check {
	const m = mirroredDatabases
	return []check{
		{"mirroring/forced-service", m, 0, (*run).askForcedService,
			"can service be forced with a stopped endpoint, and how does the role sequence change?"},
		{"mirroring/closed-link", m, 0, (*run).askClosedLink,
			"what does a commit do when the connection to the mirror is closed?"},
		{"mirroring/silent-cut", m, needsLinkCut, (*run).askSilentCut,
			"does a commit wait for PARTNER TIMEOUT when packets are dropped?"},
		{"mirroring/lone-restart", m, needsRestart, (*run).askLoneRestart,
			"does a principal that restarts without its mirror accept writes?"},
		{"mirroring/errors", m, 0, (*run).askMirroringErrors, "which error numbers do refused statements have?"},
	}
}

func (r *run) askForcedService() []step {
	var before int32
	readSequence := func(ctx context.Context) error {
		sessions, err := r.readSessions(ctx, r.b)
		if err == nil {
			before = sessions[0].RoleSequence
		}
		return err
	}
	forceWhileStopped := func(ctx context.Context) error {
		err := r.b.exec(sqlserver.ForceService(r.databases[0]))(ctx)
		r.recorder.SetBehavior("ForceWithStoppedEndpoint", err == nil)
		return r.answerOutcome("FORCE_SERVICE with the mirror's endpoint stopped", err)
	}
	forceTheRest := r.await("force service with the endpoint started", func(ctx context.Context) error {
		sessions, err := r.readSessions(ctx, r.b)
		for _, session := range sessions {
			if err == nil && session.Role != sqlserver.RolePrincipal {
				err = r.b.exec(sqlserver.ForceService(session.Database))(ctx)
			}
		}
		return err
	})
	compareSequence := func(ctx context.Context) error {
		sessions, err := r.readSessions(ctx, r.b)
		if err != nil {
			return err
		}
		rise := sessions[0].RoleSequence - before
		r.recorder.SetBehavior("ForcedSequenceSkew", rise-1)
		r.addFinding("the role sequence rises by %d", rise)
		if rise < 0 {
			return errors.New("the engine cannot handle a role sequence that falls")
		}
		return nil
	}
	return []step{
		r.acceptsWrites(r.a), readSequence,
		r.b.stopEndpoint, r.sessionsAre(r.b, sqlserver.RoleMirror, sqlserver.StateDisconnected),
		// Keeps the principal away once the mirror's endpoint is started again.
		r.a.stopEndpoint,
		// The copies diverge, so RESUME has to roll this row back. It is not in the ledger.
		r.await("commit without the mirror", r.a.admin(tsql.Insert(r.databases[0], table, "diverged"))),
		forceWhileStopped, r.b.startEndpoint, forceTheRest, r.sessionsAre(r.b, sqlserver.RolePrincipal), compareSequence,
		r.hasEveryRow(r.b), r.a.startEndpoint,
		r.timed("the former principal reconnects as a mirror after %v", r.sessionsAre(r.a, sqlserver.RoleMirror)),
		r.resumeAfterForce(r.b),
	}
}

// answerOutcome adds to the answer whether a statement was accepted. It returns err only if SQL Server did not answer.
func (r *run) answerOutcome(what string, err error) error {
	found, err := describeOutcome(err)
	if err == nil {
		r.addFinding("%s: %s", what, found)
	}
	return err
}

func (r *run) askClosedLink() []step {
	return []step{
		r.b.stopEndpoint, r.timed("the principal commits alone after %v", r.acceptsWrites(r.a)),
		r.sessionsAre(r.a, sqlserver.RolePrincipal, sqlserver.StateDisconnected), r.b.startEndpoint, r.awaitSynchronized(r.a),
	}
}

// askSilentCut tests the assumption that lets the fence act before a cut-off principal commits alone.
func (r *run) askSilentCut() []step {
	const timeoutSeconds = 15
	// The timeout counts from the last ping, and the cut takes effect some time before its command returns.
	const pingSeconds = 5
	database := r.databases[0]
	commit := func(ctx context.Context) error {
		if err := r.cutLink(ctx); err != nil {
			return err
		}
		elapsed := startStopwatch()
		if err := r.ledger.insert(ctx, r.a.client(), database); err != nil {
			return err
		}
		waited := elapsed()
		r.addFinding("with PARTNER TIMEOUT %d a commit waits %v", timeoutSeconds, waited)
		if waited < r.seconds(timeoutSeconds-pingSeconds) {
			return errors.New("the commit did not wait for the timeout, so a failover can lose it; make sure that " +
				"--cut-command drops packets and does not reject them")
		}
		return nil
	}
	setTimeout := func(seconds int) step {
		return r.a.admin(statementsFor(r.databases,
			func(d string) tsql.Statement { return tsql.PartnerTimeout(d, seconds) })...)
	}
	return []step{
		setTimeout(timeoutSeconds), commit, r.sessionsAre(r.a, sqlserver.RolePrincipal, sqlserver.StateDisconnected),
		r.healLink, r.awaitSynchronized(r.a), setTimeout(partnerTimeoutSeconds),
	}
}

// askLoneRestart passes either way: the agent assumes that such a principal accepts writes, and fences it.
func (r *run) askLoneRestart() []step {
	const waitSeconds = 30
	write := func(ctx context.Context) error {
		elapsed := startStopwatch()
		if r.holdsWithin(ctx, waitSeconds, r.writeRows(r.a)) {
			r.addFinding("yes, %v after the first login", elapsed())
		} else {
			r.addFinding("not within %d s", waitSeconds)
		}
		return ctx.Err()
	}
	return []step{
		r.killInstance(r.a), r.sessionsAre(r.b, sqlserver.RoleMirror, sqlserver.StateDisconnected), r.b.stopEndpoint,
		r.startInstance(r.a), write, r.b.startEndpoint, r.awaitSynchronized(r.a),
	}
}

// refusedWith returns a step that expects SQL Server to refuse a statement with the given number. Another number
// passes if the error table gives it the same class, since the engines act on the class.
func (r *run) refusedWith(what string, want int32, class sqlserver.Class, statement step) step {
	return func(ctx context.Context) error {
		err := statement(ctx)
		switch found := sqlserver.NumberOf(err); {
		case err == nil:
			return fmt.Errorf("%s was accepted, expected error %d", what, want)
		case found != want && sqlserver.ClassOf(err) != class:
			return fmt.Errorf("%s: expected error %d, got: %w", what, want, err)
		}
		return r.answerOutcome(what, err)
	}
}

// recordOutcome returns a step for a statement whose answer no engine depends on, so that every answer passes.
func (r *run) recordOutcome(what string, expected int32, statement step) step {
	return func(ctx context.Context) error {
		err := statement(ctx)
		if sqlserver.NumberOf(err) != expected {
			what += fmt.Sprintf(" (expected error %d)", expected)
		}
		return r.answerOutcome(what, err)
	}
}

func (r *run) askMirroringErrors() []step {
	a := r.a
	b := r.b
	d := r.databases[0]
	const tooLong = 40000
	suspended := r.await("wait for SUSPENDED", func(ctx context.Context) error {
		sessions, err := r.readSessions(ctx, a)
		if err == nil && sessions[0].State != sqlserver.StateSuspended {
			return fmt.Errorf("%s is %s", d, sessions[0].State)
		}
		return err
	})
	return []step{
		r.refusedWith("FAILOVER on the mirror", 1470, sqlserver.ClassWrongHost, b.exec(sqlserver.PartnerFailover(d))),
		r.refusedWith("FORCE_SERVICE while connected", 1455, sqlserver.ClassPrecondition,
			b.exec(sqlserver.ForceService(d))),
		r.refusedWith("a read on the mirror", 954, sqlserver.ClassUnavailable, b.admin(tsql.Select(d, table))),
		r.recordOutcome("WITNESS OFF without a witness", 1439, a.exec(sqlserver.WitnessOff(d))),
		r.refusedWith("the partner as witness", 1429, sqlserver.ClassHuman, a.exec(sqlserver.WitnessSet(d, b.endpointURL()))),
		a.admin(tsql.CreateDatabase(plainDatabase)),
		r.refusedWith("RESUME without a session", 1416, sqlserver.ClassNotMirrored,
			a.exec(sqlserver.PartnerResume(plainDatabase))),
		a.admin(tsql.DropDatabase(plainDatabase)),
		r.recordOutcome("RESUME on the mirror", 1470, b.exec(sqlserver.PartnerResume(d))),
		r.recordOutcome("SAFETY on the mirror", 1470, b.exec(sqlserver.SafetyFull(d))),
		r.recordOutcome("TIMEOUT out of range", 1476, a.admin(tsql.PartnerTimeout(d, tooLong))),
		r.refusedWith("SET OFFLINE", 1468, sqlserver.ClassHuman, a.admin(tsql.SetOffline(d))),
		r.withSafetyOff(r.refusedWith("FAILOVER with SAFETY OFF", 1477, sqlserver.ClassPrecondition,
			a.exec(sqlserver.PartnerFailover(d)))),
		a.exec(sqlserver.SafetyFull(d)), r.awaitSynchronized(a),
		a.admin(tsql.PartnerSuspend(d)), suspended,
		r.refusedWith("FAILOVER while suspended", 1422, sqlserver.ClassPrecondition, a.exec(sqlserver.PartnerFailover(d))),
		a.exec(sqlserver.PartnerResume(d)), r.awaitSynchronized(a),
	}
}
