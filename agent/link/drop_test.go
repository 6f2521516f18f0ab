package link

import (
	"testing"

	"github.com/witnessd/witnessd/agent/link/transport"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestAnswerOfADroppedSession: an answer is in flight when its session is dropped as a duplicate. That session
// must not become preferred, because it would never send another heartbeat.
func TestAnswerOfADroppedSession(t *testing.T) {
	w := NewWitness(WitnessOptions{})
	other := transport.NewOutbox[*witnessv1.SessionRequest]()
	dropped := &session{witness: w, endpoint: "n1:1", out: transport.NewOutbox[*witnessv1.SessionRequest]()}
	dropped.stop = func(error) {}
	w.sessions["n1:1"] = dropped
	w.sessions["n2:1"] = &session{witness: w, endpoint: "n2:1", out: other}
	w.Send(Heartbeat{Sequence: 1}, false)
	<-other
	w.mu.Lock()
	w.dropSessionLocked(dropped)
	w.mu.Unlock()
	if err := w.recordAnswer(dropped, &witnessv1.Answer{Sequence: 1}); err != nil {
		t.Fatal(err)
	}
	w.Send(Heartbeat{Sequence: 2}, false)
	if b := <-other; b.GetHeartbeat().GetSequence() != 2 {
		t.Errorf("got %v, want heartbeat 2", b)
	}
}
