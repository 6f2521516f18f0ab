//go:build linux

package postgres

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

func disposing(list string) engine.LocalDataQuery {
	return engine.LocalDataQuery{IsDisposable: func(table string) bool { return protocol.MatchTableList(list, table) }}
}

func (h *host) listLocalData(t *testing.T, q engine.LocalDataQuery) engine.LocalData {
	t.Helper()
	found, err := h.ListLocalData(timeoutContext(t, eventTimeout), q)
	check(t, err)
	return found
}

func TestLocalTables(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	c, prefix := a.newClient(), a.cfg.Database+".public."
	for _, step := range []struct{ sql, disposable, want string }{
		{`create unlogged table "a Cart" (n serial primary key, v text); create unlogged sequence ids`, "", ""},
		{`insert into "a Cart" (v) values ('x')`, "", "a Cart"},
		{"select", prefix + "a *", ""},
		{`delete from "a Cart"`, "", ""},
		{`begin; lock "a Cart"`, "", "a Cart"},
		{"commit; select nextval('ids')", "", "ids"},
		{"drop sequence ids; create unlogged table copied as select 1 n", "", "copied"},
		{"alter table copied set logged", "", ""},
	} {
		c.mustExec(step.sql)
		found := a.listLocalData(t, disposing(step.disposable))
		if got := strings.TrimPrefix(strings.Join(found.Tables, ","), prefix); got != step.want || found.Incomplete {
			t.Errorf("after %s: found %+v, want %q", step.sql, found, step.want)
		}
		if !found.HasUnlogged {
			t.Errorf("after %s: no unlogged relation was seen", step.sql)
		}
	}

	c.mustExec(`do $$ begin for i in 1..20 loop
		execute format('create unlogged table t%s as select 1', i); end loop; end $$`)
	if found := a.listLocalData(t, disposing("")); len(found.Tables) != engine.MaxLocalNames || !found.Incomplete {
		t.Errorf("of many tables: found %+v", found)
	}
}

// TestSequenceWithoutARow: some versions promote a standby with a zeroed page for a new unlogged sequence.
func TestSequenceWithoutARow(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.startedByHand()
	a.mustExec("create unlogged sequence ids")
	file := a.inst.Path(a.queryValue("select pg_relation_filepath('ids')"))
	a.byHand("stop")
	check(t, os.WriteFile(file, make([]byte, 8192), 0o600))
	a.becomePrimary(b)
	if found := a.listLocalData(t, disposing("")); !found.IsEmpty() {
		t.Errorf("found %+v", found)
	}
}

func TestJoiningAPairKeepsUnloggedRows(t *testing.T) {
	t.Parallel()
	const interrupted = "an earlier attempt has ended before it stopped the server"
	for _, state := range []string{
		"stopped", "stopped by the agent", "needs a restart", "an earlier attempt has failed", interrupted,
	} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			a, b := newHosts(t)
			a.startedByHand("max_wal_senders = 1")
			a.mustExec("create unlogged table cart as select 1 n")
			check(t, appendText(a.inst.Path("postgresql.conf"), "max_wal_senders = 5\n"))
			switch state {
			case "stopped", "an earlier attempt has failed":
				a.byHand("stop")
			case "stopped by the agent":
				check(t, a.Stop(timeoutContext(t, eventTimeout)))
			}
			if state == "an earlier attempt has failed" {
				config := a.inst.Path("postgresql.conf")
				valid, err := os.ReadFile(config)
				check(t, errors.Join(err, appendText(config, "no_such_setting = 1\n")))
				if a.Promote(timeoutContext(t, eventTimeout), b.asPeer()) == nil || !a.inst.HasGate() {
					t.Fatal("the first attempt has not failed after it installed the restart gate")
				}
				check(t, os.WriteFile(config, valid, 0o600))
			}
			marker := a.inst.StateFile(agentfile.FirstStart)
			if state == interrupted {
				r, err := a.currentRun()
				check(t, errors.Join(err, os.WriteFile(marker, nil, 0o600)))
				check(t, a.checkRestartable(timeoutContext(t, eventTimeout), r))
			}
			a.becomePrimary(b)
			if n := a.queryValue("select count(*) from cart"); n != "1" {
				t.Errorf("%s rows are left", n)
			}
			if _, err := os.Stat(a.inst.Path(pgconf.StandbySignal)); err != nil {
				t.Errorf("the next start would be as a primary: %v", err)
			}
			if got := a.observeState().Commits; got != engine.CommitsHeld {
				t.Errorf("commits are %v, want held", got)
			}
			b.becomeMirror(a)
			eventually(t, "the marker of the first start is gone", func() error {
				if filesys.Exists(marker) {
					return errors.New("it exists")
				}
				return nil
			})

			const timeline = "select substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)"
			first := a.queryValue(timeline)
			check(t, a.Stop(timeoutContext(t, eventTimeout)))
			a.becomePrimary(b)
			if a.queryValue(timeline) == first {
				t.Error("a later start without a mark has continued the timeline")
			}
		})
	}
}

func TestLocalSlots(t *testing.T) {
	t.Parallel()
	synchronizes := findTestedMajor(t) >= 17
	settings := map[string]string{"wal_level": "logical"}
	if synchronizes {
		settings["sync_replication_slots"], settings["hot_standby_feedback"] = "on", "on"
	}
	a, b := newHosts(t, withSettings(settings))
	a.becomePrimary(b)
	b.becomeMirror(a)
	q := disposing("")
	q.Mirror = b.Address()
	wantSlots := func(q engine.LocalDataQuery, want ...string) {
		t.Helper()
		if got := a.listLocalData(t, q).Slots; !slices.Equal(got, want) {
			t.Errorf("slots %v, want %v", got, want)
		}
	}
	a.mustExec("select pg_create_physical_replication_slot('reports')")
	a.mustExec("select pg_create_logical_replication_slot('hourly', 'test_decoding')")
	wantSlots(q, "hourly")
	wantSlots(engine.LocalDataQuery{KeepsSlots: true})
	if !checks.HasFailoverSlots(a.inst) {
		return
	}

	a.mustExec("select pg_create_logical_replication_slot('cdc', 'test_decoding', failover => true)")
	wantSlots(disposing(""), "hourly")
	eventually(t, "the failover slot has a copy", func() error {
		a.mustExec("select pg_log_standby_snapshot(); select pg_replication_slot_advance('cdc', pg_current_wal_lsn())")
		if got := a.listLocalData(t, q).Slots; !slices.Equal(got, []string{"hourly"}) {
			return errors.New(strings.Join(got, ","))
		}
		return nil
	})
	b.mustExec("alter system set sync_replication_slots = off")
	b.mustExec("select pg_reload_conf()")
	eventually(t, "the slot sync worker has exited", func() error {
		if n := b.queryValue("select count(*) from pg_stat_activity where backend_type = 'slotsync worker'"); n != "0" {
			return errors.New(n)
		}
		return nil
	})
	a.mustExec("select pg_create_logical_replication_slot('new', 'test_decoding', failover => true)")
	wantSlots(q, "hourly", "new")
}
