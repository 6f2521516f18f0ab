package conformance

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/rescue"
)

func mirroringScenarios() []check {
	const m = mirroredDatabases
	return []check{
		{"mirroring/statements", m, 0, (*run).mirroringStatements, "the client reads every view and runs the probe"},
		{"mirroring/hold", m, 0, (*run).mirroringHold, "the engine holds and releases commits"},
		{"mirroring/switchover", m, 0, (*run).mirroringSwitchover, "a switchover under load loses no row"},
		{"mirroring/failover", m, needsRestart, (*run).mirroringFailover,
			"a failover after a crash loses no row, and the former principal rejoins"},
		{"mirroring/fence", m, needsRestart, (*run).mirroringFence, "the fence ends writes, and the fenced host rejoins"},
		{"mirroring/lost-host", m, needsLinkCut, (*run).mirroringLostHost,
			"a failover works while the lost principal still looks connected"},
		{"mirroring/rights", m, needsSQLLogins, (*run).mirroringRights,
			"the rescue's login, which is not sysadmin, can run its queries and the probe"},
		{"mirroring/rescue", m, needsThirdServer | needsSQLLogins, (*run).mirroringRescue,
			"the rescue engine removes a lost witness and sets it again, under load and with its own login"},
	}
}

func (r *run) mirroringStatements() []step {
	return []step{
		r.withClient(r.a, nil, r.readCommonViews),
		r.withClient(r.a, nil, r.readMirroringViews), r.withClient(r.b, nil, r.readMirroringViews),
	}
}

func (r *run) mirroringHold() []step {
	return []step{r.withSafetyOff(), r.timed("commits are held after %v", r.armPair(nil)), r.releaseCommits(r.a),
		r.holdCommits(r.a)}
}

func (r *run) mirroringSwitchover() []step { return append([]step{r.armPair(nil)}, r.switchover()...) }

func (r *run) mirroringFailover() []step {
	return []step{
		r.armPair(nil), r.startLoad(r.a), r.crash(r.a), r.stopLoad, r.takeOver(r.peerOf(r.b)), r.rejoinAfterForce,
		r.holdCommits(r.b),
	}
}

func (r *run) mirroringFence() []step {
	return []step{
		r.armPair(nil), r.startLoad(r.a), r.fence(r.a), r.refusesWrites(r.a, "after the fence"), r.stopLoad,
		r.takeOver(r.peerOf(r.b)), r.rejoinAfterForce, r.holdCommits(r.b),
	}
}

// rejoinAfterForce lets the former principal follow. The engine resumes the sessions only with recent proof that
// this discards nothing. Without it the engine rightly asks for an operator, so this step resumes them.
func (r *run) rejoinAfterForce(ctx context.Context) error {
	err := r.follow(r.a)(ctx)
	if !errors.Is(err, sqlserver.ErrHuman) {
		if err == nil {
			r.addFinding("the engine rejoined %s", r.a.name)
		}
		return err
	}
	r.addFinding("the engine left RESUME on %s to an operator", r.a.name)
	return r.do(ctx, r.resumeAfterForce(r.b), r.follow(r.a))
}

// mirroringLostHost gives the mirror's engine a partner address that never answers, like that of a lost host.
func (r *run) mirroringLostHost() []step {
	loseHost := func(ctx context.Context) error {
		silent, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		defer silent.Close()
		peer := r.peerOf(r.b)
		peer.Address = silent.Addr().String()
		return r.do(ctx, r.cutLink, r.takeOver(peer))
	}
	return []step{r.armPair(nil), r.acceptsWrites(r.a), loseHost, r.healLink, r.rejoinAfterForce, r.holdCommits(r.b)}
}

func (r *run) mirroringRights() []step {
	create, login := r.createLogin(rescueLogin, sqlserver.ModeRescue)
	mirrorSees := r.withClient(r.b, login, func(ctx context.Context, c *sqlserver.Client) error {
		sessions, err := c.Mirroring(ctx)
		r.addFinding("on the mirror the login sees %d of %d sessions", len(sessions), len(r.databases))
		return err
	})
	return []step{
		create, r.withClient(r.a, login, r.readCommonViews), r.withClient(r.a, login, r.readMirroringViews), mirrorSees,
	}
}

func (r *run) mirroringRescue() []step {
	create, login := r.createLogin(rescueLogin, sqlserver.ModeRescue)
	witness := r.c.endpointURL()
	set := r.all(r.await("set the witness", r.withClient(r.a, login, func(ctx context.Context, c *sqlserver.Client) error {
		for _, database := range r.databases {
			if err := c.Exec(ctx, sqlserver.WitnessSet(database, witness)); err != nil {
				return err
			}
		}
		return nil
	})), r.witnessIs(witness))
	// The engine sets a witness again only after it has connected to its endpoint. That is impossible from outside a
	// network of containers.
	restore := func(ctx context.Context) error {
		if r.holdsWithin(ctx, 2, r.c.dialEndpoint) {
			return r.timed("and sets it again after %v", r.witnessIs(witness))(ctx)
		}
		r.addFinding("its automatic return is NOT TESTED, because this host cannot reach %s", r.c.Endpoint)
		return set(ctx)
	}
	return []step{
		create, r.c.stopEndpoint,
		r.recordOutcome("a witness that does not answer", 1456, r.a.exec(sqlserver.WitnessSet(r.databases[0], witness))),
		r.c.startEndpoint, r.startLoad(r.a), r.timed("SET WITNESS takes %v", set),
		r.startRescue(login), r.c.stopEndpoint, r.timed("the engine removes a lost witness after %v", r.witnessIs("")),
		r.c.startEndpoint, restore, r.stopLoad, r.hasEveryRow(r.a),
	}
}

func (s *server) dialEndpoint(ctx context.Context) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.Endpoint)
	if err != nil {
		return err
	}
	return conn.Close()
}

// witnessIs waits until every session is connected to the witness, or has none if witness is "".
func (r *run) witnessIs(witness string) step {
	return r.await(fmt.Sprintf("wait for the witness to be %q", witness), func(ctx context.Context) error {
		sessions, err := r.readSessions(ctx, r.a)
		for _, s := range sessions {
			if !sqlserver.SamePartnerAddress(s.Witness, witness) || (witness != "" && s.WitnessState != connected) {
				return fmt.Errorf("the witness of %s is %q, %s", s.Database, s.Witness, s.WitnessState)
			}
		}
		return err
	})
}

// startRescue runs the rescue engine on the principal until the check ends.
func (r *run) startRescue(login func(*sqlserver.Config)) step {
	return func(ctx context.Context) error {
		config, err := r.engineConfig(r.a, login)
		if err != nil {
			return err
		}
		config.Rescue = sqlserver.RescueConfig{Witness: r.c.endpointURL(), Patience: time.Second, ReturnAfter: time.Second}
		e, err := rescue.New(config, nil)
		if err != nil {
			return err
		}
		stop := runEvery(context.WithoutCancel(ctx), r.Second, func(ctx context.Context) {
			e.Care(ctx, func(act engine.Action) {
				if act.Err != nil {
					r.printProgress("rescue engine: %s: %v", act.What, act.Err)
				}
			})
		})
		r.afterCheck = append(r.afterCheck, func() error {
			stop()
			r.fixture = noFixture // the sessions keep their witness
			return e.Close()
		})
		_, err = e.Observe(ctx)
		return err
	}
}
