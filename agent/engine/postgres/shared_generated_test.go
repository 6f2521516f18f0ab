//go:build linux

package postgres

import (
	"cmp"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/protocol"
)

// valueGenerator draws settings and rules, of which some are invalid.
type valueGenerator struct{ *rand.Rand }

// pick returns one of the choices, which are separated by bars.
func (g valueGenerator) pick(choices string) string {
	all := strings.Split(choices, "|")
	return all[g.IntN(len(all))]
}

func (g valueGenerator) join(choices, separators string) string {
	parts := []string{g.pick(choices)}
	for range g.IntN(3) {
		parts = append(parts, g.pick(separators), g.pick(choices))
	}
	return strings.Join(parts, "")
}

func (g valueGenerator) drawSetting() engine.Setting {
	names := g.join(`Shop|"Shop"|PUBLIC|"a,b"|"a b"|a"b|"a""b"|Äb|ÄB|$USER|"$user"|It's|a\b|1|select|""|"|`, ",|, | , |,| ")
	text := g.join(`%m|'|''|"|\|\n|#|=|,|Ü|$1|default|`, "| ")
	all := []engine.Setting{
		{Name: "search_path", Value: names}, {Name: "Search_Path", Value: names}, {Name: "SEARCH_PATH", Value: names},
		{Name: "log_line_prefix", Value: text}, {Name: "auto_explain.log_format", Value: g.pick("json|TEXT")},
		{Name: "DateStyle", Value: g.join(`ISO|sql|"YMD"|dmy`, ",|, ")},
		{Name: "timezone", Value: g.pick("europe/berlin|-7|UTC+3|<+03>-3|local")},
		{Name: "work_mem", Value: g.pick("100|0x100|0200|1.5|1e3|-1") + g.pick("|MB| kB|mb")},
		{Name: "checkpoint_timeout", Value: g.pick("5min|1|2d|soon")},
		{Name: "random_page_cost", Value: g.pick("1|.5|1e1|1,5")},
		{Name: "jit", Value: g.pick("OFF|of|0|n|o|default")},
		{Name: "default_transaction_isolation", Value: g.pick("Repeatable Read|serializable|read")},
	}
	s := all[g.IntN(len(all))]
	s.Value = g.pick("||||| ") + s.Value + g.pick("||| ")
	return s
}

func (g valueGenerator) drawRule() string {
	const names, commas = `all|"all"|App|"a b"|"a,b"|"a#b"|"a""b"|ann@example.org|"@ann"|+staff|A\b|"replication"`, ",|, |,,"
	return strings.Join([]string{
		g.pick(`host|"host"|hostnossl`), g.join(names, commas), g.join(names, commas),
		g.pick(`10.0.0.0/8|"10.0.0.0" 255.0.0.0|fd00::/8|samenet|10.0.0.0`), g.pick(`md5|"scram-sha-256"|md5,|MD5`),
	}, g.pick(" |  | ,"))
}

// TestSharedLikeOwnFile: a shared value is refused if the server rejects it in its own file, and otherwise has the same
// effect. A dry run predicts which. SEED selects other values.
func TestSharedLikeOwnFile(t *testing.T) {
	t.Parallel()
	a, _ := serveAlone(t)
	for name := range strings.SplitSeq(`shop|Shop|a,b|a b|a"b|Äb|äb|postgres|it's|a\b|1|select`, "|") {
		a.mustExec("create schema " + sqlconn.QuoteName(name))
	}
	s := a.Sharing()
	defer s.Close()
	var revision uint64
	unchecked := 0
	apply := func(want engine.Shared) (refused bool) {
		revision++ // A new revision reloads the server.
		want.Revision = revision
		return len(a.applyShared(s, want).Refused) > 0
	}
	compare := func(shared engine.Shared, file, line, errorView, effectSQL string) {
		readEffect := func(refused bool) string {
			if refused {
				return "refused"
			}
			c := a.newClient()
			defer c.Close(t.Context())
			return c.queryValue(effectSQL)
		}
		original, err := os.ReadFile(a.inst.Path(file))
		check(t, err)
		check(t, appendText(a.inst.Path(file), line))
		apply(engine.Shared{})
		want := readEffect(a.queryValue("select count(error) from "+errorView) != "0")
		check(t, os.WriteFile(a.inst.Path(file), original, 0o600))
		apply(engine.Shared{})
		predicted := a.checkShared(s, shared)
		if len(predicted.Unchecked) == 0 && predicted.Accepted() == (want == "refused") {
			t.Errorf("%q: the dry run says %+v, but got %q from %s", line, predicted, want, file)
		}
		unchecked += len(predicted.Unchecked)
		if got := readEffect(apply(shared)); got != want {
			t.Errorf("%q: got %q, but %q from %s", line, got, want, file)
		}
		apply(engine.Shared{})
	}
	// A server that has never seen the name must accept it too.
	if apply(engine.Shared{Settings: []engine.Setting{{Name: "pg_stat_statements.max", Value: "200"}}}) {
		t.Error("the setting of a library that is not loaded yet is refused")
	}
	g := valueGenerator{rand.New(rand.NewPCG(uint64(parseNumber(t, cmp.Or(os.Getenv("SEED"), "1"))), 0))}
	for range 100 {
		one := g.drawSetting()
		effectSQL := "show " + one.Name
		if strings.EqualFold(one.Name, "search_path") {
			effectSQL = "select current_schemas(false)"
		}
		compare(engine.Shared{Settings: []engine.Setting{one}}, "postgresql.conf",
			one.Name+" = "+pgconf.Quote(one.Value)+"\n", "pg_file_settings", effectSQL)
	}
	for range 25 {
		rule := g.drawRule()
		compare(engine.Shared{Logins: []string{rule}}, "pg_hba.conf", rule+"\n", "pg_hba_file_rules",
			"select r from pg_hba_file_rules r order by line_number desc limit 1")
	}
	if unchecked > 20 {
		t.Errorf("the dry run left %d values unchecked", unchecked)
	}
}

// checkShared runs a dry run, and fails the test if that has touched a file or reloaded the server.
func (h *host) checkShared(s engine.Sharing, want engine.Shared) protocol.SettingsResult {
	h.t.Helper()
	readState := func() string {
		state := h.queryValue("select pg_conf_load_time()")
		for _, name := range []string{pgconf.AutoConf, "pg_hba.conf", "postmaster.pid"} {
			info, err := os.Stat(h.inst.Path(name))
			check(h.t, err)
			state += " " + info.ModTime().String()
		}
		return state
	}
	order, before := protocol.SettingsOrder{Rules: want.Logins}, readState()
	for _, one := range want.Settings {
		order.Settings = append(order.Settings, protocol.Setting(one))
	}
	result, err := s.(engine.SettingsChecker).Check(timeoutContext(h.t, eventTimeout), order)
	check(h.t, err)
	if after := readState(); after != before {
		h.t.Errorf("a dry run of %+v has changed %s to %s", want, before, after)
	}
	result.ID = 1
	return result
}

// TestSharedDryRun compares the dry run with the real change where PostgreSQL offers no common check.
func TestSharedDryRun(t *testing.T) {
	t.Parallel()
	a, _ := serveAlone(t)
	s := a.Sharing()
	defer s.Close()
	var all []engine.Shared
	for text := range strings.SplitSeq("work_mme=1|fsync=off|shared_buffers=1|shared_buffers=64MB|wal_compression=zip|"+
		"autovacuum=maybe|huge_pages=try|wal_segment_size=1|transaction_read_only=on|temp_tablespaces=none|"+
		"default_tablespace=none|default_text_search_config=none|default_text_search_config=german|statement_timeout=1h|"+
		"client_encoding=none|client_encoding=LATIN1|log_timezone=Mars|pg_trgm.any=1|lc_time=none", "|") {
		name, value, _ := strings.Cut(text, "=")
		all = append(all, engine.Shared{Settings: []engine.Setting{{Name: name, Value: value}}})
	}
	for rule := range strings.SplitSeq("hostssl a a all md5|host a a all cert|host a a all md5 clientcert=verify-ca|"+
		"host a a 10.0.0.0/33 md5|host a a 10.0.0.0/08 md5|host a a ::/128 md5|host a a ::1 255.0.0.0 md5|"+
		"host a a .example.org md5|host a a example.org/8 md5|host a a 10.0.0.0/8,::/0 md5|hostnogssenc a a all md5|"+
		"host a a all trust", "|") {
		all = append(all, engine.Shared{Logins: []string{rule}})
	}
	for _, want := range all {
		predicted := a.checkShared(s, want)
		if got := a.applyShared(s, want).Refused; len(predicted.Unchecked) > 0 || predicted.Accepted() != (len(got) == 0) {
			t.Errorf("%+v: the dry run says %+v, the change %q", want, predicted, got)
		}
		a.applyShared(s, engine.Shared{})
	}
}

// TestSharedDryRunOfOldRule: a new rule is refused if the server no longer accepts one that it has.
func TestSharedDryRunOfOldRule(t *testing.T) {
	t.Parallel()
	a, _ := serveAlone(t)
	s := a.Sharing()
	defer s.Close()
	const old = "hostssl a a all md5" // from a time when ssl was on
	check(t, appendText(a.inst.Path("pg_hba.conf"), old+" "+pgconf.SharedMark+"\n"))
	for _, rules := range [][]string{{old}, {old, "host b b all md5"}} {
		want := engine.Shared{Logins: rules}
		predicted := a.checkShared(s, want)
		if got := a.applyShared(s, want).Refused; predicted.Accepted() != (len(got) == 0) {
			t.Errorf("%q: the dry run says %+v, the change %q", rules, predicted, got)
		}
	}
}

// TestSharedDryRunLeavesNoSession: the names that a dry run has tried stay in the memory of its session.
func TestSharedDryRunLeavesNoSession(t *testing.T) {
	t.Parallel()
	a, _ := serveAlone(t)
	s := a.Sharing()
	defer s.Close()
	a.checkShared(s, engine.Shared{Settings: []engine.Setting{{Name: "pg_trgm.any", Value: "1"}}})
	r, err := a.currentRun()
	check(t, err)
	const sql = "select coalesce(current_setting('pg_trgm.any', true), 'none')"
	rows, err := s.(*sharing).session.Query(t.Context(), r, sql)
	check(t, err)
	if got := rows[0].Text(0); got != "none" {
		t.Errorf("the session still has the setting, with the value %q", got)
	}
}
