package leader_test

import (
	"testing"
	"testing/synctest"

	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// sendHooks sends a heartbeat with hooks.
func (a *agent) sendHooks(id pair.ID, hooks ...pair.Hook) {
	a.sequence++
	a.session.Heartbeat(leader.Heartbeat{Sequence: a.sequence, TermHeard: a.term,
		Reports: []leader.Report{{Pair: id, State: a.pairReport, Hooks: hooks}}})
}

func (a *agent) hooksRecorded() uint64 {
	answer, _ := a.lastAnswer()
	return answer.Pairs[0].HooksRecorded
}

// TestHooks: hook results become events and are acknowledged.
func TestHooks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newArmedPair(t)
		newest := func() ledger.Event {
			all := c.ledger.Events(ledger.EventFilter{})
			return all[len(all)-1]
		}
		hook := pair.Hook{Sequence: 1, Event: "mirror", Command: "notify", OK: true}
		runAndSettle(func() { b.sendHooks(b.id, hook) })
		runAndSettle(func() { b.sendHeartbeat(nil) })
		f := newest().Fact
		if f.Kind != pair.FactHookDone || f.Host != "b" || f.Cause != "hook notify on b for mirror (epoch 0) done after 0s" {
			t.Errorf("the event is %+v", f)
		}
		hook.Sequence++
		runAndSettle(func() { b.sendHooks(b.id, hook) })
		runAndSettle(func() { b.sendHeartbeat(nil); a.sendHeartbeat(nil) })
		if b.hooksRecorded() != 2 || a.hooksRecorded() != 0 {
			t.Errorf("b received %d, a %d; want 2, 0", b.hooksRecorded(), a.hooksRecorded())
		}
		events := newest().Sequence
		hook.Sequence++
		runAndSettle(func() { b.sendHooks("id-of-another", hook); b.sendHooks("", hook) })
		if newest().Sequence != events {
			t.Errorf("a hook of another pair is in the history: %+v", newest())
		}
	})
}
