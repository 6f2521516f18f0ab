package rpc

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/virtualtime"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestNudges: a new leader asks few agents at once, and those whose clients wait; all of them when it has time; and
// nobody any more when it is deposed.
func TestNudges(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		all := newSessions()
		var sessions []*session
		for i := range 1000 {
			s, refusal := all.admit(arbiter.Agent{Host: pair.HostID(rune(i))})
			if refusal != nil {
				t.Fatal(refusal)
			}
			sessions = append(sessions, s)
		}
		nudged := func(what string, least, most int) {
			t.Helper()
			synctest.Wait()
			n := 0
			for _, s := range sessions {
				if m, _ := s.take(nil); m.nudge {
					n++
				}
			}
			if n < least || n > most {
				t.Errorf("%s: %d nudged, want %d to %d", what, n, least, most)
			}
		}
		for _, s := range sessions[:50] {
			s.clientsWait.Store(true)
		}
		r := newRelay()
		var busy atomic.Bool
		all.move(r, busy.Load)
		nudged("at once", 50+nudgedAtOnce, 50+nudgedAtOnce)
		busy.Store(true)
		time.Sleep(2 * time.Second)
		nudged("while answers are late", 0, 0)
		busy.Store(false)
		time.Sleep(2 * time.Second)
		nudged("later", 850, 850)
		all.move(r, busy.Load)
		time.Sleep(100 * time.Millisecond)
		all.move(nil, nil)
		nudged("until there is no leader", 50+nudgedAtOnce, 250)
		time.Sleep(2 * time.Second)
		nudged("after that", 0, 0)
	})
}

func TestClientsWait(t *testing.T) {
	for name, test := range map[string]struct {
		report *witnessv1.PairReport
		want   bool
	}{
		"a mirror":           {&witnessv1.PairReport{}, false},
		"with its mirror":    {&witnessv1.PairReport{AskLease: true, HearsPartner: true}, false},
		"alone by right":     {&witnessv1.PairReport{AskLease: true, ServesFor: durationpb.New(-1)}, false},
		"just promoted":      {&witnessv1.PairReport{AskLease: true}, true},
		"whose commits wait": {&witnessv1.PairReport{HearsPartner: true, Request: witnessv1.Request_REQUEST_EXPOSE}, true},
	} {
		if got := clientsWait(test.report); got != test.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
