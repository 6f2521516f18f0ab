package routing

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

// Clients are unaffected while a handover is prepared. Gates, partners and load balancers are told just
// before the database stops.
func TestLeaves(t *testing.T) {
	r := &Router{}
	handingOver := lease.Status{Serving: true, HandingOver: true, Op: lease.OpHandOver}
	for _, c := range []struct {
		reached stage
		stay    bool
	}{{announced, true}, {holding, true}, {stopping, false}} {
		r.stage.Store(int32(c.reached))
		if balancer, own := !r.BalancerStatus(handingOver).HandingOver,
			r.acceptsClients(handingOver); balancer != c.stay || own != c.stay {
			t.Errorf("stage %d: load balancers %t, gates %t", c.reached, balancer, own)
		}
	}
	r.stage.Store(int32(announced))
	stops := handingOver
	if stops.Op = lease.OpStop; r.acceptsClients(stops) || !r.BalancerStatus(stops).HandingOver {
		t.Error("clients are sent to a database that is being stopped")
	}
}

// PgBouncer is resumed when either host accepts writes, and not before.
func TestServed(t *testing.T) {
	const old, next = "db1", "db2"
	serves := lease.Status{Serving: true}
	for name, c := range map[string]struct {
		epoch   protocol.Epoch
		primary string
		status  lease.Status
		partner partnerStatus
		want    bool
	}{
		"paused, and about to stop": {
			1, old, lease.Status{Serving: true, HandingOver: true, Op: lease.OpHandOver}, partnerStatus{}, false,
		},
		"neither host serves":           {2, next, lease.Status{}, partnerStatus{epoch: 2}, false},
		"the partner serves":            {2, next, lease.Status{}, partnerStatus{epoch: 2, serving: true}, true},
		"the partner's report is stale": {2, next, lease.Status{}, partnerStatus{epoch: 1, serving: true}, false},
		"the switchover was aborted":    {1, old, serves, partnerStatus{}, true},
	} {
		r := &Router{peer: c.partner}
		r.stage.Store(int32(holding))
		if got := r.hasServingPrimary(stateOf(old, c.epoch, c.primary), c.status); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// stopper is an engine whose hand-over only asks whether it may stop the database.
type stopper struct {
	engine.Engine
	stopped bool
}

func (s *stopper) HandOver(ctx context.Context, peer engine.Peer) (engine.Handover, error) {
	if err := peer.BeforeStop(ctx); err != nil {
		return engine.Handover{}, err
	}
	s.stopped = true
	return engine.Handover{}, nil
}

// A switchover that is aborted during hooks or checkpoints does not stop the database.
func TestGivenUpInTime(t *testing.T) {
	for _, c := range []struct{ givenUp, stops bool }{{false, true}, {true, false}} {
		ctx, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		eng := &stopper{}
		r := newRouter(t, config.Instance{Engine: config.EnginePostgres}, eng)
		r.o.PostAndWait = func(ctx context.Context, ev lease.Event) error {
			if ev != (lease.HandOverProgress{ID: 7, Over: true}) {
				t.Errorf("the loop received %+v", ev)
			}
			if c.givenUp {
				giveUp()
			}
			return ctx.Err()
		}
		_, err := r.handOver(ctx, handover{id: 7, notice: func(context.Context) {}})
		if eng.stopped != c.stops || errors.Is(err, context.Canceled) != c.givenUp {
			t.Errorf("aborted: %t; stopped: %t, %v", c.givenUp, eng.stopped, err)
		}
	}
}

// A releasing hook finishes before the database stops.
func TestHookBeforeRelease(t *testing.T) {
	r, outputFile := newRouter(t, config.Instance{Engine: config.EnginePostgres}, &stopper{}), filepath.Join(t.TempDir(), "told")
	r.hooks.runner = hook.New(t.Context(), hook.Options{Environ: os.LookupEnv, Logger: r.o.Log, Hooks: []hook.Hook{{
		On: []hook.Name{hook.Releasing}, Command: []string{"/bin/sh", "-c", `echo "$WITNESS_EVENT" >"$0"`, outputFile},
	}}})
	defer r.hooks.runner.Close()
	var output []byte
	r.o.PostAndWait = func(context.Context, lease.Event) (err error) {
		output, err = os.ReadFile(outputFile)
		return err
	}
	_, err := r.BeginOperation(lease.Do{Op: lease.OpHandOver}, &lease.File{})(t.Context(), engine.Peer{})
	if err != nil || string(output) != "releasing\n" {
		t.Errorf("before the stop the hook had written %q: %v", output, err)
	}
}

func TestManualPauseSurvivesAChangeOfMirror(t *testing.T) {
	for _, keptServing := range []bool{false, true} {
		r := newPooledRouter(t, false)
		r.begun = 1
		r.MarkClosing() // so that a RESUME stays pending
		if r.resumePoolers(t.Context(), stateOf("db1", 2, "db1"), lease.Status{Serving: keptServing}); r.pools.Hold() == keptServing {
			t.Errorf("kept serving: %t; RESUME pending: %t", keptServing, r.pools.Hold())
		}
	}
}
