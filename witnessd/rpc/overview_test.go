package rpc

import (
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/test/virtualtime"
)

// TestOverviewsTakeTurns: whoever asks for all pairs while others are being told of them waits, and is told when to
// come back if that takes too long.
func TestOverviewsTakeTurns(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		s := server("")
		s.listSlots = make(listSlots, 1)
		done, err := s.acquireListSlot(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if _, err := s.acquireListSlot(t.Context(), "sales"); err != nil || time.Since(began) != 0 {
			t.Errorf("whoever asks for one pair waits for %v: %v", time.Since(began), err)
		}
		_, err = s.acquireListSlot(t.Context(), "")
		if reasonOf(err) != reasonBusy || time.Since(began) != patience {
			t.Errorf("after %v: %v, want BUSY after %v", time.Since(began), err, patience)
		}
		told := false
		for _, detail := range status.Convert(err).Details() {
			if retry, ok := detail.(*errdetails.RetryInfo); ok {
				told = retry.GetRetryDelay().AsDuration() >= patience
			}
		}
		if !told {
			t.Errorf("no time to come back in %v", err)
		}
		time.AfterFunc(time.Second, done)
		if done, err = s.acquireListSlot(t.Context(), ""); err != nil {
			t.Errorf("whoever waits for a second: %v", err)
		} else {
			done()
		}
	})
}
