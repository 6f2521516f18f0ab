package agent

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/agent/pooler"
)

// Clients are unaffected while a handover is prepared. Gates, partners and load balancers are outputFile just
// before the database stops.
func TestLeaves(t *testing.T) {
	i := &instance{managed: true}
	handingOver := hold.Status{Serving: true, HandingOver: true, Op: hold.OpHandOver}
	for _, c := range []struct {
		reached stage
		stay    bool
	}{{announced, true}, {holding, true}, {stopping, false}} {
		i.stage.Store(int32(c.reached))
		if balancer, own := !i.balancerStatus(handingOver).HandingOver,
			i.acceptsClients(handingOver); balancer != c.stay || own != c.stay {
			t.Errorf("stage %d: load balancers %t, gates %t", c.reached, balancer, own)
		}
	}
	i.stage.Store(int32(announced))
	stops := handingOver
	if stops.Op = hold.OpStop; i.acceptsClients(stops) || !i.balancerStatus(stops).HandingOver {
		t.Error("clients are sent to a database that is being stopped")
	}
}

// PgBouncer is resumed when either host accepts writes, and not before.
func TestServed(t *testing.T) {
	const old, next = "db1", "db2"
	serves := hold.Status{Serving: true}
	for name, c := range map[string]struct {
		epoch   hold.Epoch
		primary string
		status  hold.Status
		partner partnerStatus
		want    bool
	}{
		"paused, and about to stop": {
			1, old, hold.Status{Serving: true, HandingOver: true, Op: hold.OpHandOver}, partnerStatus{}, false,
		},
		"neither host serves":           {2, next, hold.Status{}, partnerStatus{epoch: 2}, false},
		"the partner serves":            {2, next, hold.Status{}, partnerStatus{epoch: 2, serving: true}, true},
		"the partner's report is stale": {2, next, hold.Status{}, partnerStatus{epoch: 1, serving: true}, false},
		"the switchover was aborted":    {1, old, serves, partnerStatus{}, true},
	} {
		i := &instance{managed: true, peer: c.partner}
		i.state.Self, i.state.File = old, hold.File{Epoch: c.epoch, Primary: c.primary, Peer: hold.Peer{Host: next}}
		i.stage.Store(int32(holding))
		if got := i.hasServingPrimary(c.status); got != c.want {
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
		i := &instance{
			config: config.Instance{Engine: config.EnginePostgres}, engine: eng, post: func(string, hold.Event) {},
			pools: pooler.New(ctx, pooler.Config{}, "", slog.New(slog.DiscardHandler)),
			postAndWait: func(ctx context.Context, _ string, ev hold.Event) error {
				if ev != (hold.HandOverProgress{ID: 7, Over: true}) {
					t.Errorf("the loop received %+v", ev)
				}
				if c.givenUp {
					giveUp()
				}
				return ctx.Err()
			},
		}
		_, err := i.handOver(operation{ctx: ctx, id: 7, notice: func(context.Context) {}})
		if eng.stopped != c.stops || errors.Is(err, context.Canceled) != c.givenUp {
			t.Errorf("aborted: %t; stopped: %t, %v", c.givenUp, eng.stopped, err)
		}
	}
}

// A releasing hook finishes before the database stops.
func TestHookBeforeRelease(t *testing.T) {
	log, outputFile := slog.New(slog.DiscardHandler), filepath.Join(t.TempDir(), "told")
	hooks := hookNotifier{instance: "main", runner: openHooks(t.Context(), []hook.Hook{{
		On: []hook.Name{hook.Releasing}, Command: []string{"/bin/sh", "-c", `echo "$WITNESS_EVENT" >"$0"`, outputFile},
	}}, log, nil)}
	defer hooks.runner.Close()
	var output []byte
	i := &instance{
		name: "main", config: config.Instance{Engine: config.EnginePostgres}, engine: &stopper{},
		post: func(string, hold.Event) {}, pools: pooler.New(t.Context(), pooler.Config{}, "", log),
		postAndWait: func(context.Context, string, hold.Event) (err error) {
			output, err = os.ReadFile(outputFile)
			return err
		},
	}
	_, err := i.handOver(operation{ctx: t.Context(), notice: hooks.beforeRelease(&i.state.File)})
	if err != nil || string(output) != "releasing\n" {
		t.Errorf("before the stop the hook had written %q: %v", output, err)
	}
}

func TestManualPauseSurvivesAChangeOfMirror(t *testing.T) {
	for _, keptServing := range []bool{false, true} {
		i := &instance{managed: true, begun: 1}
		i.state.Self, i.state.File = "db1", hold.File{Epoch: 2, Primary: "db1"}
		i.pools = pooler.New(t.Context(), pooler.Config{Consoles: []string{"host=" + t.TempDir()}},
			filepath.Join(t.TempDir(), "held"), slog.New(slog.DiscardHandler))
		i.closing.Store(true) // so that a RESUME stays pending
		if i.resumePoolers(t.Context(), hold.Status{Serving: keptServing}); i.pools.Hold() == keptServing {
			t.Errorf("kept serving: %t; RESUME pending: %t", keptServing, i.pools.Hold())
		}
		i.pools.Close()
	}
}
