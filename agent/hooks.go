package agent

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/hook"
)

// maxHookResults is how many hook results one heartbeat carries.
const hooksTold = 4

// hookStopTimeout bounds the wait for terminated hooks on exit, because the agent must restart within the lease.
const hooksPatience = 300 * time.Millisecond

func (a *Agent) openHooks(ctx context.Context) {
	a.hooks = hook.New(ctx, hook.Options{
		Hooks: a.config.Hooks, Environ: os.LookupEnv, Logger: a.log, OnDone: func(hook.Result) {
			// Must not block, because the caller may be the loop. The next heartbeat reports the result anyway.
			select {
			case a.events <- nudge{}:
			default:
			}
		},
	})
}

func (a *Agent) closeHooks() {
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.hooks.Close()
	}()
	timer := time.NewTimer(hooksPatience)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
		a.log.Warn("exiting while a hook is still running")
	}
}

// restoreState infers from the state files which role the previous agent process last announced to hooks.
func (i *instance) foundHooks(file hold.File, mark hold.Mark, now hold.Instant) {
	serving := mark.Epoch == file.Epoch && (mark.Endless || mark.Until > now)
	i.hooked = hook.Begin(uint64(file.Epoch), file.Primary == i.state.Self, serving)
}

// notifyChanges starts the hooks for each role change. It does not wait for them.
func (a *Agent) runHooks(i *instance, st hold.Status) {
	if !i.managed {
		i.hooked = hook.State{}
		return
	}
	told, changes := hook.Changes(i.hooked, hook.Seen{
		Epoch: uint64(st.Epoch), Primary: i.state.File.Primary == i.state.Self, Serving: st.Serving,
		Following: st.Following,
	})
	i.hooked = told
	for _, c := range changes {
		reason := fmt.Sprintf("epoch %d", st.Epoch)
		if c.Name == hook.Fenced {
			reason = i.endedBy
		}
		a.hooks.Run(a.hookEvent(i, c, reason))
	}
}

func (a *Agent) hookEvent(i *instance, c hook.Change, reason string) hook.Event {
	file := i.state.File
	return hook.Event{
		Change: c, Pair: file.Name, PairID: file.Pair, Host: a.config.Host, Instance: i.name, Partner: file.Peer.Host,
		Engine: i.config.Engine, Epoch: uint64(file.Epoch), Reason: reason,
	}
}

// unconfirmedResults returns the hook results that the witness has not yet recorded in the pair's history.
func (a *Agent) hookResults(i *instance) []hook.Result {
	if !i.managed {
		return nil
	}
	return slices.DeleteFunc(a.hooks.Unconfirmed(i.name, hooksTold), func(r hook.Result) bool {
		return r.PairID != i.state.File.Pair // of a pair that was removed
	})
}

// rescueStep reports a step that an [engine.Caretaker] took on its own.
type acted struct {
	name string
	act  engine.Act
}

// rescueEvent marks such a step in the pair's history.
const rescueEvent = "rescue"

// recordRescue logs a step, and saves it for the pair's history if there is a pair.
func (a *Agent) acted(ctx context.Context, e acted) {
	i, detail := a.instance(e.name), engine.OneLine(e.act.Detail)
	if e.act.Err != nil {
		detail = strings.TrimSpace(detail + " " + engine.OneLine(e.act.Err.Error()))
		i.log.ErrorContext(ctx, "rescue failed", "step", e.act.What, "detail", detail)
	} else {
		i.log.WarnContext(ctx, "rescue", "step", e.act.What, "detail", detail)
	}
	if !i.managed {
		return
	}
	a.hooks.Record(hook.Result{
		Event: rescueEvent, Epoch: uint64(i.state.File.Epoch), Instance: i.name, PairID: i.state.File.Pair,
		Command: engine.OneLine(e.act.What), OK: e.act.Err == nil, Detail: detail, Took: e.act.Took,
	})
}
