package mirroring

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// isolateHost makes a primary's host unreachable without closing connections: its partner sees it connected until
// PARTNER TIMEOUT.
func isolateHost(t *testing.T, h *host) {
	t.Helper()
	h.partner.instance.Knobs().Cut(h.instance.Endpoint(), true, true)
	h.mustCall(t, "fence")
}

func (h *host) endpointState() string {
	_, state, _ := h.instance.Model().EndpointState()
	return state
}

func (h *host) awaitEndpoint(t *testing.T, want string) {
	t.Helper()
	sqlservertest.Eventually(t, "the endpoint is "+want, func() (bool, string) {
		return h.endpointState() == want, h.endpointState()
	})
}

func TestFailoverAfterAVanishedHost(t *testing.T) {
	t.Parallel()
	for _, behavior := range []model.MirroringBehavior{
		{}, {ForceWithStoppedEndpoint: true}, {ForcedSequenceSkew: -1}, {ForcedSequenceSkew: 1},
	} {
		t.Run(fmt.Sprintf("%+v", behavior), func(t *testing.T) {
			t.Parallel()
			a, b := armedWith(t, behavior, "one", "two")
			// The connection must be closed by the engine, not by the timeout.
			a.instance.Exec(t, "ALTER DATABASE [one] SET PARTNER TIMEOUT 3000", "ALTER DATABASE [two] SET PARTNER TIMEOUT 3000")
			c := a.newClient(t, "two")
			stop := c.startLoad(t)
			c.awaitRows(t, 10)
			before := b.instance.Model().Mirroring()[0].RoleSequence
			isolateHost(t, a)
			stop()
			b.mustCall(t, "promote")
			c.mustHave(t, b, "two")
			if got := b.instance.Model().Mirroring()[0].RoleSequence; got != before+1+behavior.ForcedSequenceSkew {
				t.Errorf("the role sequence went from %d to %d", before, got)
			}
			if state := b.endpointState(); state != "STARTED" {
				t.Errorf("the endpoint is %s after the promotion", state)
			}
			b.instance.Knobs().Cut(a.instance.Endpoint(), false, false)
			a.mustCall(t, "follow")
			b.mustCall(t, "hold")
		})
	}
}

func TestTheFakeRefusesToForceServiceWithAStoppedEndpoint(t *testing.T) {
	t.Parallel()
	for accepted, want := range map[bool]int32{false: 1486, true: 0} {
		_, b := armedWith(t, model.MirroringBehavior{ForceWithStoppedEndpoint: accepted}, "one")
		b.instance.Exec(t, "ALTER ENDPOINT Mirroring STATE = STOPPED")
		if err := b.engine.Client.Exec(t.Context(), sqlserver.ForceService("one")); sqlserver.NumberOf(err) != want {
			t.Errorf("accepted %v: %v, want error %d", accepted, err, want)
		}
	}
}

// The old principal runs without its agent, cannot be logged in to, and reconnects as soon as it can.
func TestThePartnerReconnectsBeforeServiceIsForced(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	c := a.endUnderLoad(t, "two")
	if err := a.instance.Knobs().Listener(false); err != nil {
		t.Fatal(err)
	}
	// A statement without effect leaves the partner the time to win every race.
	for range forceAttempts {
		b.instance.Knobs().FailNext("one", model.ForceService, nil)
	}
	b.engine.Settle = time.Minute
	b.mustFail(t, "promote", "still runs, and reconnects at once")
	if state := b.endpointState(); state != "STARTED" {
		t.Errorf("the endpoint is %s after a promotion that failed", state)
	}
	b.awaitRoles(t, "one M SYNCHRONIZED, two M SYNCHRONIZED")
	b.waitUntil(t, "can still be promoted", func(s engine.State) bool { return s.Promotable })
	a.service.end()
	b.engine.Settle = 100 * time.Millisecond
	sqlservertest.Eventually(t, "the agent's retries succeed", func() (bool, string) {
		err := b.callEngine(t, "promote")
		return err == nil, fmt.Sprint(err)
	})
	c.mustHave(t, b, "two")
}

func TestASlowPartnerThatReconnectsIsAskedAgain(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one")
	a.stopEngine(t)
	a.instance.Knobs().HangClients(true)
	b.service.setLooking(func() {
		if b.endpointState() == "STOPPED" {
			a.instance.Knobs().HangClients(false)
		}
	})
	b.instance.Knobs().FailNext("one", model.ForceService, nil)
	b.engine.Settle = time.Minute
	b.mustCall(t, "promote")
	a.awaitRoles(t, "one M SYNCHRONIZED")
}

func TestTheEndpointIsStartedAgainWhateverEndsThePromotion(t *testing.T) {
	t.Parallel()
	// interrupted starts a promotion and calls interrupt while the endpoint is stopped.
	interrupted := func(t *testing.T, interrupt func(b *host, cancel func())) (*host, error) {
		t.Helper()
		a, b := startArmedPair(t, "one")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		isolateHost(t, a)
		b.stop() // No poll may start the endpoint instead, nor run the hook.
		b.pollers.Wait()
		fired := false
		b.service.setLooking(func() {
			if !fired && b.endpointState() == "STOPPED" {
				fired = true
				interrupt(b, cancel)
			}
		})
		err := b.engine.Promote(ctx, b.asPeer())
		b.service.setLooking(nil)
		if !fired {
			t.Fatalf("the endpoint was never stopped: %v", err)
		}
		return b, err
	}
	t.Run("canceled", func(t *testing.T) {
		t.Parallel()
		b, err := interrupted(t, func(_ *host, cancel func()) { cancel() })
		if !errors.Is(err, context.Canceled) || b.endpointState() != "STARTED" {
			t.Errorf("%v, and the endpoint is %s", err, b.endpointState())
		}
	})
	t.Run("fenced, and the agent restarted", func(t *testing.T) {
		t.Parallel()
		b, err := interrupted(t, func(b *host, _ func()) { b.mustCall(t, "fence") })
		if !errors.Is(err, engine.ErrFenced) {
			t.Errorf("%v, want %v", err, engine.ErrFenced)
		}
		b.stopEngine(t)
		if err := b.service.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		if state := b.endpointState(); state != "STOPPED" {
			t.Fatalf("the endpoint is %s before any agent runs", state)
		}
		b.startEngine(t)
		b.awaitEndpoint(t, "STARTED")
	})
}

func TestManuallyStoppedEndpointIsStartedOnlyToForceService(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one")
	b.instance.Exec(t, "ALTER ENDPOINT Mirroring STATE = STOPPED")
	w := b.awaitWarning(t, "promote_force_service")
	if !w.NotReady || w.Command != "ALTER ENDPOINT [Mirroring] STATE = STARTED" || b.endpointState() != "STOPPED" {
		t.Errorf("%+v, and the endpoint is %s", w, b.endpointState())
	}
	a.service.crash()
	b.mustCall(t, "promote")
}
