package rpc

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/test/virtualtime"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestNudges: a new leader asks few agents at once and all of them soon, and nobody any more when it is deposed.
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
				if s.take(mail{}).nudge {
					n++
				}
			}
			if n < least || n > most {
				t.Errorf("%s: %d nudged, want %d to %d", what, n, least, most)
			}
		}
		r := newRelay()
		all.move(r)
		nudged("at once", nudgedAtOnce, nudgedAtOnce)
		time.Sleep(2 * time.Second)
		nudged("later", 900, 900)
		all.move(r)
		time.Sleep(100 * time.Millisecond)
		all.move(nil)
		nudged("until there is no leader", nudgedAtOnce, 200)
		time.Sleep(2 * time.Second)
		nudged("after that", 0, 0)
	})
}
