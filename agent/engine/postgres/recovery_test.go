//go:build linux

package postgres

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// followCountingClones calls Follow until it succeeds, as an agent does, and returns how many calls cloned.
func (h *host) followCountingClones(calls int, limit time.Duration, partner *host) (clones int, err error) {
	h.t.Helper()
	for range calls {
		var steps []string
		err = h.Follow(timeoutContext(h.t, limit), partner.asPeer(),
			func(p engine.Progress) { steps = append(steps, p.Step) })
		if slices.Contains(steps, "clone") {
			clones++
		}
		if err == nil {
			break
		}
		h.t.Logf("%s does not follow yet: %v", h.name, err)
	}
	return clones, err
}

// TestRecoveryTargetLeft checks that recovery targets left by a point-in-time recovery do not affect a mirror,
// however it is started.
func TestRecoveryTargetLeft(t *testing.T) {
	t.Parallel()
	for _, left := range []struct{ name, value string }{
		{"recovery_target_time", "2026-06-01 00:00:00+00"},
		{"recovery_min_apply_delay", "1h"},
	} {
		t.Run(left.name, func(t *testing.T) {
			t.Parallel()
			a, b := newHosts(t)
			a.becomePrimary(b)
			check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
			a.mustExec("create table t (n int)")
			a.mustExec("alter system set " + left.name + " = '" + left.value + "'")
			a.mustExec("alter system set recovery_target_action = 'promote'")
			a.mustExec("alter system set work_mem = '5MB'")
			b.becomeMirror(a)
			check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
			for _, n := range []string{"1", "2", "3"} {
				a.mustExec("insert into t values (" + n + ")")
			}
			a.crashServer()

			check(t, b.Stop(timeoutContext(t, eventTimeout)))
			b.byHand("-w", "-o", b.handOptions(), "start")
			eventually(t, "a mirror started by hand replays all", func() error {
				if n := b.queryValue("select count(*) from t"); n != "3" {
					return errors.New(n + " rows")
				}
				return nil
			})
			b.becomePrimary(a)
			c := b.newClient()
			if n := c.queryValue("select count(*) from t"); n != "3" {
				t.Errorf("3 rows were acknowledged, the new primary has %s", n)
			}
			if kept := c.queryValue("show work_mem"); kept != "5MB" {
				t.Errorf("the administrator's other settings are gone: work_mem is %s", kept)
			}
			if _, err := a.followCountingClones(2, eventTimeout, b); err != nil {
				t.Errorf("the former primary, which has the same settings, does not follow: %v", err)
			}
		})
	}
}

// TestSharedArchive covers hosts that share a WAL archive. A diverged former primary finds the new timeline there
// before it connects to the new primary.
func TestSharedArchive(t *testing.T) {
	startLongTest(t)
	var archive string
	a, b := newPair(t, func(c *Config) {
		archive = filepath.Join(filepath.Dir(filepath.Dir(c.DataDir)), "archive")
		check(t, postgrestest.OwnDir(archive, postgrestest.OSUser()))
		c.Settings = map[string]string{
			"archive_mode":    "on",
			"archive_command": "test ! -f " + archive + "/%f && cp %p " + archive + "/%f",
			"restore_command": "cp " + archive + "/%f %p",
		}
	})
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	a.mustExec("insert into t values (1)")
	a.mustExec("checkpoint")
	a.crashServer()
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	eventually(t, "the new timeline is in the archive", func() error {
		_, err := os.Stat(filepath.Join(archive, "00000002.history"))
		return err
	})
	clones, err := a.followCountingClones(2, eventTimeout, b)
	if err != nil || clones > 0 {
		t.Errorf("the former primary was cloned %d times; it follows: %v", clones, err)
	}
}
