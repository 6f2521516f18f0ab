//go:build linux

package postgres

import (
	"fmt"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestPromotePastReaders checks that queries on the mirror do not delay a promotion, for any kind of recovery
// conflict and any configured delay. Sessions that block nothing stay connected.
func TestPromotePastReaders(t *testing.T) {
	t.Parallel()
	for _, reader := range []struct {
		name, before, reads string
		after               []string
	}{
		{"lock", "", "begin; select count(*) from t", []string{"alter table t add column more int"}},
		{"old rows", "", "begin isolation level repeatable read; select count(*) from t",
			[]string{"delete from t", "vacuum t"}},
		{"page in use", "delete from t where n < 50", "begin; declare c cursor for select * from t; fetch 1 from c",
			[]string{"vacuum t"}},
		{"running", "", "select count(*), pg_sleep(60) from t", []string{"truncate t"}},
	} {
		t.Run(reader.name, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t, func(c *Config) {
				c.Settings = map[string]string{"max_standby_streaming_delay": "-1", "max_standby_archive_delay": "-1"}
			})
			primary := a.newClient()
			primary.mustExec("create table other (n int)")
			primary.mustExec("insert into t select generate_series(1, 100)")
			if reader.before != "" {
				primary.mustExec(reader.before)
			}
			caughtUp := func(s engine.State) bool { return s.Replayed.Offset >= a.observeState().Position.Offset }
			b.awaitState("has replayed all", caughtUp)
			for range 5 {
				c := b.newClient()
				go func() { _ = c.exec(reader.reads, time.Minute) }()
			}
			innocent := b.newClient()
			innocent.mustExec("begin; select count(*) from other")
			innocent.mustExec("commit")
			eventually(t, "the readers are running", func() error {
				n := b.queryValue("select count(*) from pg_stat_activity where backend_type = 'client backend' " +
					"and (state = 'idle in transaction' or wait_event = 'PgSleep')")
				if n != "5" {
					return fmt.Errorf("%s of them", n)
				}
				return nil
			})
			for _, sql := range reader.after {
				primary.mustExec(sql)
			}
			primary.mustExec("insert into other values (1)")
			eventually(t, "the readers block replay", func() error {
				if s := b.observeState(); caughtUp(s) {
					primary.mustExec("vacuum t") // one of the agent's queries may just have needed the old rows
					return fmt.Errorf("replay is not blocked: %+v", s)
				}
				return nil
			})
			a.crashServer()
			b.becomePrimary(a) // The replay would wait for the readers forever.
			if n := b.queryValue("select count(*) from other"); n != "1" {
				t.Errorf("the new primary has %s rows of 1", n)
			}
			innocent.mustExec("select 1")
		})
	}
}
