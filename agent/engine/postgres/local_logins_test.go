//go:build linux

package postgres

import (
	"errors"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestPlannedWorkNeedsLogins: a server is not stopped on purpose if the agent could not make it a standby afterwards.
func TestPlannedWorkNeedsLogins(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("create role boss superuser login")
	a.awaitPairReady()
	b.awaitPairReady()
	switchOver := func() error {
		peer := b.asPeer()
		peer.Switchover = true
		_, err := a.HandOver(timeoutContext(t, eventTimeout), peer)
		return err
	}
	reclone := func() error { return b.Reclone(timeoutContext(t, eventTimeout), a.asPeer(), nil) }
	awaitCode := func(h *host, code string, present bool) (found engine.Warning) {
		t.Helper()
		h.awaitState(code, func(s engine.State) bool {
			h.health.expireLogin()
			for _, found = range s.Warnings {
				if found.Code == code {
					return present
				}
			}
			return !present
		})
		return found
	}

	for h, work := range map[*host]func() error{a: switchOver, b: reclone} {
		h.setLocalRules("local all all trust\n")
		if w := awaitCode(h, "local_replication_refused", true); !w.BlocksSwitchover || !w.BlocksRestart || w.NotReady {
			t.Errorf("%+v", w)
		}
		wantErrorText(t, work(), "local replication postgres peer")
		h.setLocalRules("local all,replication all trust\n")
		awaitCode(h, "local_replication_refused", false)
	}

	a.mustExec("alter role postgres nologin")
	wantErrorText(t, switchOver(), "ALTER ROLE postgres LOGIN")
	wantErrorText(t, reclone(), "make postgres a superuser that may log in")
	if w := awaitCode(a, "login_refused", true); !w.BlocksSwitchover || !w.BlocksRestart {
		t.Errorf("%+v", w)
	}
	a.execAs("boss", "postgres", "alter role postgres login")

	a.mustExec("alter role " + a.cfg.ReplicationUser + " nologin")
	eventually(t, "the mirror refuses the role", func() error {
		if a.probeNow(b) == nil {
			return errors.New("not yet")
		}
		return nil
	})
	wantErrorText(t, switchOver(), "could not rejoin as the mirror of b")
	a.mustExec("insert into t values (1)")
	b.awaitRows("1")
}
