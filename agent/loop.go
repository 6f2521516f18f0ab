package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/agent/state"
)

// maxSleep bounds the loop's sleep, because Go's timers stop during suspend and the boot clock does not. The
// fence has its own timer for safety deadlines.
const maxSleep = 500 * time.Millisecond

// ticksToSettle limits the follow-up steps after one event. No case in lease's tests needs more.
const ticksToSettle = 3

// event is an input of the loop; see handleEvent.
type event any

type (
	instanceEvent struct {
		name string
		ev   lease.Event
	}
	// awaitedEvent is an instanceEvent whose sender waits until the loop has handled it.
	awaitedEvent struct {
		instanceEvent
		done chan<- struct{}
	}
	witnessAnswer struct{ link.Answer }
	nudge         struct{}
	timerFired    struct{}
	sessionState  struct{ link.SessionState }
	namesChanged  struct{}
	partnerAnswer struct {
		partner string
		seq     uint64
		says    []lease.PartnerMessage
	}
	linkOpened     struct{ partner string }
	notPartner     struct{ partner string }
	partnerRequest struct {
		from  string
		says  []lease.PartnerMessage
		reply chan<- []lease.PartnerMessage
	}
	// departureOver is for a host that has left the pair, and need no longer be barred.
	departureOver struct {
		instance string
		host     state.Departed
	}
	// rescueStep reports a step that an [engine.Caretaker] took on its own.
	rescueStep struct {
		name string
		act  engine.Action
	}
)

// post sends an event to the loop. The channel absorbs bursts, and blocks senders if the loop is stuck. Events
// are dropped after the loop has exited.
func (a *Agent) post(ev event) {
	select {
	case a.events <- ev:
	case <-a.stopped:
	}
}

// postAndWait returns after the loop has handled an event. It returns ctx's error, even if the handling canceled
// ctx.
func (a *Agent) postAndWait(ctx context.Context, name string, ev lease.Event) error {
	done := make(chan struct{})
	select {
	case a.events <- awaitedEvent{instanceEvent{name, ev}, done}:
	case <-a.stopped:
		return errStopped
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-done:
		return ctx.Err()
	case <-a.stopped:
		return errStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// postPartnerRequest passes a partner's request to the loop and waits for the response. It runs on gRPC's goroutine.
func (a *Agent) postPartnerRequest(
	ctx context.Context, from string, says []lease.PartnerMessage,
) ([]lease.PartnerMessage, error) {
	reply := make(chan []lease.PartnerMessage, 1)
	select {
	case a.events <- partnerRequest{from: from, says: says, reply: reply}:
	case <-a.stopped:
		return nil, errStopped
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case answer := <-reply:
		return answer, nil
	case <-a.stopped:
		return nil, errStopped
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// loop is the goroutine that owns every pair's state.
func (a *Agent) loop(ctx context.Context) error {
	defer close(a.stopped)
	timer := time.NewTimer(0)
	defer timer.Stop()
	due := a.clock() // when the timer should fire
	for {
		var ev event
		select {
		case <-ctx.Done():
			a.log.InfoContext(ctx, "agent is stopping; databases are left running for its next start")
			a.watchdog.Stop(context.WithoutCancel(ctx))
			return nil
		case <-timer.C:
			ev = timerFired{}
		case ev = <-a.events:
		case <-a.clusterChanged:
			ev = nudge{}
		case err := <-a.failed:
			// As on any other exit, databases keep running for the next agent process.
			return err
		}
		began := min(due, a.clock())
		if err := a.handleEvent(ctx, ev); err != nil {
			if errors.Is(err, ErrReverted) {
				a.fenceAll(ctx, ErrReverted.Error())
				a.forgetBoot(ctx, err)
			} else {
				a.fenceAll(ctx, "the agent cannot persist its safety state")
			}
			return err
		}
		now := a.clock()
		for _, i := range a.instances {
			i.routes.UpdateResumption(&i.state, i.knowsLag, now)
		}
		a.publishStatus()
		a.propagateState(ctx, now)
		a.sendDue(now)
		a.updateWithholding(ctx, now)
		for _, i := range a.instances {
			i.routes.ReviewSessions(ctx, &i.state, i.fences.Answers(), i.fences.MayWithhold(&i.state), now)
		}
		if a.shutdownEnded(ctx, now) {
			a.watchdog.Stop(ctx)
			return nil
		}
		a.watchdog.Turn(ctx, time.Duration(now), func() string { return a.buildStatusLine(now) })
		ended := a.clock()
		sleep := a.sleepTime(now)
		a.stalls.Add(ended, ended.Sub(began))
		due = ended.Add(sleep)
		timer.Reset(sleep)
	}
}

// sleepTime returns how long the loop can sleep if no event arrives.
func (a *Agent) sleepTime(now lease.Instant) time.Duration {
	next := min(now.Add(maxSleep), a.nextSendTime(now), lease.Instant(a.watchdog.Next()))
	for _, i := range a.instances {
		if i.managed {
			next = min(next, i.state.Next(now))
		}
		next = min(next, i.fences.NextUpdate(&i.state))
	}
	return max(0, next.Sub(now))
}

// errStopped is returned for requests to a loop that has exited.
var errStopped = errors.New("agent is stopping")

func (a *Agent) tickAll(ctx context.Context) error {
	for _, i := range a.instances {
		if err := a.step(ctx, i, lease.Tick{}); err != nil {
			return err
		}
	}
	return nil
}

func (a *Agent) handleEvent(ctx context.Context, ev event) error {
	switch e := ev.(type) {
	case timerFired:
		return a.tickAll(ctx)
	case instanceEvent:
		return a.step(ctx, a.findInstance(e.name), e.ev)
	case awaitedEvent:
		defer close(e.done)
		return a.step(ctx, a.findInstance(e.name), e.ev)
	case witnessAnswer:
		return a.handleAnswer(ctx, e.Answer)
	case nudge:
		a.heartbeat.sendNow = true
	case hostShutdown:
		return a.beginShutdown(ctx)
	case sessionState:
		a.handleSessionState(ctx, e.SessionState)
	case namesChanged:
		for _, i := range a.instances {
			i.fences.UpdateRules(ctx, &i.state)
		}
	case departureOver:
		i := a.findInstance(e.instance)
		i.fences.DropDeparted(ctx, &i.state, e.host)
	case breakGlassEvent:
		return a.breakGlass(ctx, e)
	case statusEvent:
		e.reply <- a.reportHostStatus()
	case rescueStep:
		i := a.findInstance(e.name)
		i.operations.RecordRescue(ctx, &i.state.File, e.act)
	case partnerAnswer:
		return a.handlePartnerAnswer(ctx, e)
	case partnerHighest:
		return checkSequence(e.partner, e.sequence, a.peers[e.partner].sequence) // only a request is answered
	case vmGenerationChanged:
		return fmt.Errorf("%w: the VM generation ID has changed", ErrReverted)
	case linkOpened:
		a.handleLinkOpened(e.partner)
	case notPartner:
		return a.handleNotPartner(ctx, e.partner)
	case partnerRequest:
		return a.handlePartnerRequest(ctx, e)
	default:
		panic(fmt.Sprintf("agent: unknown event %T", ev))
	}
	return nil
}

func (a *Agent) findInstance(name string) *instance {
	for _, i := range a.instances {
		if i.name == name {
			return i
		}
	}
	return nil
}

// byPair finds the instance that a pair id is bound to.
func (a *Agent) byPair(pair string) *instance {
	for _, i := range a.instances {
		if i.managed && i.state.File.Pair == pair {
			return i
		}
	}
	return nil
}
