package agent

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestNewVMGeneration: a primary that needs no lease stops, and stays closed until it is answered.
func TestNewVMGeneration(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		record := leasedAnswer()
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{record} })
		var kernel io.Writer
		h := w.newHost("db1")
		h.customize = func(_ *config.Config, o *Options) {
			var log io.ReadCloser
			log, kernel = io.Pipe()
			o.KernelLog = func() (io.ReadCloser, error) { return log, nil }
		}
		h.start()
		time.Sleep(4 * time.Second)
		w.set(func() {
			record.Revision, record.Right, record.Mode = 8, witnessv1.Right_RIGHT_SOLE, witnessv1.Mode_MODE_MANUAL
		})
		time.Sleep(time.Second)
		w.setSilent(true)
		const change = ",812,93000,-;random: crng reseeded due to virtual machine fork\n"
		for _, harmless := range []string{"5,811,92000,-;random: crng reseeded on system resumption\n", "13" + change, ";"} {
			_, _ = io.WriteString(kernel, harmless)
		}
		time.Sleep(time.Minute)
		if h.db.currentRole() != engine.RolePrimary {
			t.Fatalf("stopped without evidence: %v", h.db.calls)
		}

		_, _ = io.WriteString(kernel, "5"+change)
		if err := <-h.ended; !errors.Is(err, ErrReverted) || h.db.currentRole() == engine.RolePrimary {
			t.Fatalf("the agent ended with %v, and the database is %v", err, h.db.currentRole())
		}
		if mark := h.agent.store.Mark("main"); mark.Load() != (lease.Mark{}) || mark.WasAnswered() {
			t.Errorf("left the mark %+v, answered: %v", mark.Load(), mark.WasAnswered())
		}
		former := h.agent.incarnation
		h.start()
		time.Sleep(time.Minute)
		if h.db.currentRole() == engine.RolePrimary || h.agent.incarnation == former {
			t.Errorf("unanswered, the database is %v; incarnation %s after %s", h.db.currentRole(), h.agent.incarnation, former)
		}
		w.setSilent(false)
		time.Sleep(5 * time.Second)
		if h.db.currentRole() != engine.RolePrimary {
			t.Errorf("not opened after an answer: %v", h.db.calls)
		}
		h.stop()
	})
}

// TestOvertakenHeartbeat: a late answer names a later heartbeat, which this agent did send.
func TestOvertakenHeartbeat(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		time.Sleep(100 * time.Millisecond)
		var newest uint64
		w.set(func() { newest = w.nodes[0].heartbeats[len(w.nodes[0].heartbeats)-1].GetSequence() })
		h.agent.post(witnessAnswer{link.Answer{Sequence: 1, HighestSequence: newest}})
		time.Sleep(5 * time.Second)
		if n, _ := h.db.fenceStats(); n != 0 {
			t.Errorf("fenced %d times", n)
		}
		h.stop()
	})
}
