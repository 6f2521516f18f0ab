package admin

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// TestListSlots: a listing waits for a slot, and gets a retry delay on timeout.
func TestListSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(backend.New(backend.Config{NodeID: "n1", Group: leaderlessGroup{}}), nil, nil, nil)
		s.listSlots = make(listSlots, 1)
		done, err := s.acquireListSlot(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if _, err := s.acquireListSlot(t.Context(), "sales"); err != nil || time.Since(began) != 0 {
			t.Errorf("a request for one pair waited %v: %v", time.Since(began), err)
		}
		_, err = s.acquireListSlot(t.Context(), "")
		if apierr.ReasonOf(err) != apierr.ReasonBusy || time.Since(began) != limits.LeaderWaitTimeout {
			t.Errorf("after %v: %v, want BUSY after %v", time.Since(began), err, limits.LeaderWaitTimeout)
		}
		hasRetryDelay := false
		for _, detail := range status.Convert(err).Details() {
			if retry, ok := detail.(*errdetails.RetryInfo); ok {
				hasRetryDelay = retry.GetRetryDelay().AsDuration() >= limits.LeaderWaitTimeout
			}
		}
		if !hasRetryDelay {
			t.Errorf("no retry delay in %v", err)
		}
		time.AfterFunc(time.Second, done)
		if done, err = s.acquireListSlot(t.Context(), ""); err != nil {
			t.Errorf("after waiting a second: %v", err)
		} else {
			done()
		}
	})
}

type leaderlessGroup struct{ backend.Group }

func (leaderlessGroup) Leader() string { return "" }
