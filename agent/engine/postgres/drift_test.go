//go:build linux

package postgres

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/drift"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// debianPair returns a primary and its mirror with their configuration in /etc, as pg_createcluster makes them. prepare
// runs before the mirror is cloned.
func debianPair(t *testing.T, prepare ...func(a, b *debian)) (a, b *debian) {
	t.Helper()
	base := newBase(t)
	a, b = newDebian(t, base, "a", ""), newDebian(t, base, "b", "")
	b.ctl(t, "stop")
	check(t, os.RemoveAll(b.cfg.DataDir))
	a.mustExec("create role witness_replication login replication password 'secret'")
	for _, f := range prepare {
		f(a, b)
	}
	a.becomePrimary(b.host)
	b.becomeMirror(a.host)
	return a, b
}

// driftWarnings returns the mirror's drift warnings after both hosts have exchanged descriptions.
func (h *host) driftWarnings(partner *host) ([]engine.Warning, error) {
	for _, of := range []*host{partner, h} {
		if _, err := of.Observe(timeoutContext(h.t, eventTimeout)); err != nil {
			return nil, err
		}
	}
	if partner.Description() == nil || h.Description() == nil {
		return nil, errors.New("a host has not described itself yet")
	}
	h.Compare(engine.Partner{Pair: "sales", Self: h.name, Host: partner.name, Description: partner.Description()})
	partner.Compare(engine.Partner{Pair: "sales", Self: partner.name, Host: h.name, Description: h.Description()})
	state, err := h.Observe(timeoutContext(h.t, eventTimeout))
	return slices.DeleteFunc(state.Warnings,
		func(w engine.Warning) bool { return !strings.HasPrefix(w.Text, "differs from ") }), err
}

// TestHostsDiffer checks that a new mirror gets the primary's pg_hba.conf rules and shows no drift. A change on
// one host is reported once, and the printed command fixes it verbatim.
func TestHostsDiffer(t *testing.T) {
	startLongTest(t)
	a, b := debianPair(t, func(a, _ *debian) {
		a.mustExec("create role shop login password 'shop'")
		check(t, os.WriteFile(a.etc+"/shops", []byte("shop other\n"), 0o644))
		check(t, appendText(a.etc+"/pg_ident.conf", "staff /^(.*)@example$ \\1\n"))
		hba, err := os.ReadFile(a.etc + "/pg_hba.conf")
		check(t, err)
		check(t, os.WriteFile(a.etc+"/pg_hba.conf", append([]byte("host postgres @shops \\\n 127.0.0.1/32 trust # why\n"+
			"hostssl \"all\" all 9.0.0.0/8 cert map=staff\n"), hba...), 0o640))
		a.ctl(t, "reload")
	})
	await := func(what string, right func([]engine.Warning) bool) (last []engine.Warning) {
		eventually(t, what, func() error {
			a.expireWarnings()
			b.expireWarnings()
			var err error
			if last, err = b.driftWarnings(a.host); err == nil && !right(last) {
				err = fmt.Errorf("differences: %+v", last)
			}
			return err
		})
		return last
	}
	none := func(all []engine.Warning) bool { return len(all) == 0 }
	await("the rules are copied", func(all []engine.Warning) bool {
		return none(all) && !filesys.Exists(b.inst.Path(drift.NewMirrorFile))
	})
	conn, err := pgconn.Connect(timeoutContext(t, eventTimeout), "postgres://shop@"+b.cfg.Listen+"/postgres")
	check(t, err)
	sqlconn.CloseConn(t.Context(), conn)
	for name, want := range map[string]string{
		"pg_hba.conf": "\nhostssl \"all\" all 9.0.0.0/8 cert map=staff\n", "pg_ident.conf": `staff /^(.*)@example$ \1`,
		"pg_hba.conf" + drift.BeforeCopySuffix: "witness_replication",
	} {
		if text, err := os.ReadFile(filepath.Join(b.etc, name)); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q: %v", name, want, err)
		}
	}
	for _, way := range []struct {
		name   string
		change func()
		want   string
		codes  string
	}{
		{"a rule only on the primary", func() {
			check(t, appendText(a.etc+"/pg_hba.conf", "host app app 10.0.0.0/8 scram-sha-256\n"))
			a.ctl(t, "reload")
		}, `lacks the rule "host app app 10.0.0.0/8 scram-sha-256"`, "clients_locked_out"},
		{"a rule only on the mirror", func() {
			check(t, appendText(b.etc+"/pg_hba.conf", "host all all 10.0.0.0/8 reject # why not\n"))
			b.ctl(t, "reload")
		}, `rejects clients with the rule "host all all 10.0.0.0/8 reject"`, "hba_differs"},
		{"a rule that was not loaded", func() {
			for _, d := range []*debian{a, b} {
				check(t, appendText(d.etc+"/pg_hba.conf", "host app app 11.0.0.0/8 scram-sha-256\n"))
			}
			a.ctl(t, "reload")
		}, "on b pg_hba.conf was changed after the server had read it", "clients_locked_out" + " config_not_reloaded"},
		{"a file that was saved on Windows", func() {
			name := b.etc + "/pg_hba.conf"
			text, err := os.ReadFile(name)
			check(t, err)
			check(t, os.Truncate(name, 0)) // as every editor does first
			b.ctl(t, "reload")
			eventually(t, "the empty file is seen", func() error {
				b.expireWarnings()
				if _, err := b.Observe(timeoutContext(t, eventTimeout)); err != nil {
					return err
				}
				var seen drift.Description
				if err := json.Unmarshal(b.Description(), &seen); err != nil || len(seen.Rules)+len(seen.Troubles) > 0 {
					return errors.Join(err, fmt.Errorf("%d rules, %+v", len(seen.Rules), seen.Troubles))
				}
				return nil
			})
			check(t, os.WriteFile(name, append([]byte("\ufeff"), strings.ReplaceAll(string(text), "\n", "\r\n")...), 0o640))
		}, "it begins with a byte-order mark", "config_invalid"},
		{"a file in UTF-16", func() {
			runTool(t, "sh", "-c", `cd "$0" && iconv -f UTF-8 -t UTF-16 pg_ident.conf > x && cat x > pg_ident.conf && rm x`,
				b.etc)
		}, "it was saved in UTF-16", "config_invalid"},
		{"a map", func() {
			check(t, appendText(a.etc+"/pg_ident.conf", "m \"o'neill\" app\n"))
			a.ctl(t, "reload")
		}, "pg_ident.conf of b lacks", "ident_differs"},
		{"a setting", func() {
			runTool(t, "pg_conftool", a.version, a.cluster, "set", "statement_timeout", "7s")
			a.ctl(t, "reload")
		}, "statement_timeout is 7000ms on a and 0 on b", "setting_differs"},
		{"a setting in conf.d", func() {
			check(t, os.WriteFile(b.etc+"/conf.d/site.conf", []byte("search_path = 'x, public'\n"), 0o644))
			b.ctl(t, "reload")
		}, "search_path is", "setting_differs"},
	} {
		way.change()
		found := await(way.name, func(all []engine.Warning) bool {
			var codes []string
			for _, w := range all {
				codes = append(codes, w.Code)
			}
			return strings.Join(codes, " ") == way.codes && strings.Contains(lease.JoinWarnings(all), way.want)
		})
		if w := found[0]; w.CommandHost != b.name ||
			(w.Severity == engine.SeverityCritical) != (w.Code == "clients_locked_out") {
			t.Errorf("%+v", w)
		}
		runRemedy(t, found[0])
		await("repaired: "+way.name, none)
	}
	hba, err := os.ReadFile(a.etc + "/pg_hba.conf")
	check(t, err)
	// Differences that no local command can fix are reported too, without secrets.
	runTool(t, "pg_conftool", a.version, a.cluster, "set", "max_files_per_process", "2000")
	runTool(t, "pg_conftool", a.version, a.cluster, "set", "app.key", "hunter2")
	check(t, appendText(a.etc+"/pg_hba.conf",
		"host app app 12.0.0.0/8 ldap ldapserver=l ldapbasedn=d ldapbinddn=b ldapbindpasswd=hunter2\n"))
	a.ctl(t, "reload")
	reported := lease.JoinWarnings(await("restart and secrets", func(all []engine.Warning) bool {
		return len(all) == 3 && !slices.ContainsFunc([]string{
			"a needs a server restart to apply max_files_per_process (mend: witnessctl pair restart sales)",
			"app.key is not the same", "; copy line 1", "ldapbindpasswd=",
		}, func(want string) bool { return !strings.Contains(lease.JoinWarnings(all), want) })
	}))
	if strings.Contains(reported+string(a.Description()), "hunter2") {
		t.Errorf("a secret leaves its host: %s", a.Description())
	}
	var decoded drift.Description
	check(t, json.Unmarshal(a.Description(), &decoded))
	language := drift.Library{File: "plpgsql.so", Of: "extension plpgsql in database postgres",
		Package: "postgresql-" + a.version, InDatabase: true}
	if !slices.Contains(decoded.Needs, language) || !slices.Contains(decoded.Installed, language.File) {
		t.Errorf("libraries: %+v of %q", decoded.Needs, decoded.Installed)
	}
	check(t, os.WriteFile(a.etc+"/pg_hba.conf", hba, 0o640))
	for _, name := range []string{"max_files_per_process", "app.key"} {
		runTool(t, "pg_conftool", a.version, a.cluster, "remove", name)
	}
	a.ctl(t, "reload")
	await("reverted", none)

	// Comments and white space do not count as differences.
	for _, name := range []string{"pg_hba.conf", "pg_ident.conf", "postgresql.conf"} {
		check(t, appendText(filepath.Join(b.etc, name), "\n  # a comment\n\n"))
	}
	await("comments", none)
}

// TestRolesAreNoDifference runs on every version. A marker that differs proves that the hosts were compared.
func TestRolesAreNoDifference(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t, func(c *Config) {
		size := map[string]string{"a": "300MB", "b": "16MB"}[filepath.Base(filepath.Dir(c.DataDir))]
		c.Settings = map[string]string{"shared_buffers": size} // Other values are derived from this one.
	})
	a.mustExec("alter system set geqo_effort = 6")
	a.mustExec("select pg_reload_conf()")
	eventually(t, "only the marker is named", func() error {
		a.expireWarnings()
		b.expireWarnings()
		found, err := b.driftWarnings(a)
		if err == nil && (len(found) != 1 || found[0].Text != "differs from a: geqo_effort is 6 on a and 5 on b") {
			err = fmt.Errorf("differences: %+v", found)
		}
		return err
	})
}

// TestEverythingIsCompared starts with hosts of different size. A marker that differs proves that they were compared,
// and that nothing else is named.
func TestEverythingIsCompared(t *testing.T) {
	startLongTest(t)
	a, b := debianPair(t, func(a, _ *debian) {
		check(t, appendText(a.etc+"/postgresql.conf", "shared_buffers = 200MB\nwork_mem = 64MB\nmax_wal_size = 2GB\n"+
			"effective_cache_size = 48GB\nmax_parallel_workers = 2\nrandom_page_cost = 1.1\nmax_worker_processes = 12\n"))
		a.ctl(t, "restart")
	})
	await := func(code, want string) {
		t.Helper()
		eventually(t, code+" "+want, func() error {
			a.expireWarnings()
			b.expireWarnings()
			found, err := b.driftWarnings(a.host)
			if err == nil && (len(found) == 0 || found[0].Code != code || !strings.HasSuffix(found[0].Text, want)) {
				err = fmt.Errorf("differences: %+v", found)
			}
			return err
		})
	}
	// The agent's sessions hide the server's value of each: by their own, by the role's, and by their Unix socket.
	a.mustExec("alter role postgres set deadlock_timeout = '3s'")
	check(t, appendText(b.etc+"/postgresql.conf", "exit_on_error = on\ntcp_user_timeout = 1\n"))
	b.ctl(t, "reload")
	await("setting_differs", "a: exit_on_error is off on a and on on b; tcp_user_timeout is 0 on a and 1ms on b")

	// Both servers use the same binaries, so only a directory of its own can give the primary more libraries.
	own := filepath.Join(a.etc, "lib")
	check(t, os.Mkdir(own, 0o755))
	runTool(t, "cp", "/usr/lib/postgresql/"+a.version+"/lib/autoinc.so", own+"/own.so")
	check(t, appendText(a.etc+"/postgresql.conf", "dynamic_library_path = '$libdir:"+own+"'\n"))
	a.ctl(t, "reload")
	await("setting_differs", "b has no library own.so")
	a.mustExec("create function own() returns trigger language c as 'own', 'autoinc'")
	await("library_missing", "b has no library own.so, which database postgres needs")

	var described drift.Description
	check(t, json.Unmarshal(a.Description(), &described))
	if !slices.ContainsFunc(described.NeededFiles, func(l drift.Library) bool { return l.File == "english.stop" }) ||
		described.Files["english.stop"] == "" || described.Files["plpgsql.control"] == "" ||
		!described.Settings["data_checksums"].ReadOnly {
		t.Errorf("text search files, extensions or pg_control are not described: %s", a.Description())
	}
}
