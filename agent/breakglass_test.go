package agent

import (
	"errors"
	"testing"
	"time"
)

func TestBreakGlassNeedsAWorkingDatabase(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*fakeDB){
		"health checks fail":  func(d *fakeDB) { d.observeErr = errors.New("no answer") },
		"commits stall":       func(d *fakeDB) { d.st.Stalled = time.Second },
		"clients are refused": func(d *fakeDB) { d.st.RefusesClients = true },
	} {
		inSafeBubble(t, 1, func(t *testing.T, w *world) {
			w.recordEpoch("db1", "db2", "db3")
			a := w.startCopy("db1")
			ask := func(off string) BreakGlassStatus {
				reply := make(chan BreakGlassStatus, 1)
				a.agent.post(breakGlassEvent{BreakGlassRequest{PartnerOff: off}, reply})
				return <-reply
			}
			time.Sleep(5 * time.Second)
			w.setSilent(true)
			time.Sleep(10 * time.Second)
			ask("db2,db3")
			time.Sleep(10 * time.Second)
			if got := ask(""); !got.Writable {
				t.Fatalf("a healthy database: %+v", got)
			}
			a.db.mu.Lock()
			fault(a.db)
			a.db.mu.Unlock()
			time.Sleep(2 * time.Second)
			if got := ask(""); got.Writable || !got.Broken {
				t.Errorf("%s: %+v", name, got)
			}
		})
	}
}
