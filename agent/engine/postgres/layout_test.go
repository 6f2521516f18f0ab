//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
)

// startCustomized starts a server with a second address and socket, a linked WAL, and files and modes of its own.
func (h *host) startCustomized(mode string) {
	h.t.Helper()
	runTool(h.t, "sh", "-ec", `cd "$0"; mkdir -m 2770 sockets; mkdir -p disk data/log; mv data/pg_wal disk/
		ln -s ../disk/pg_wal data/; touch own.conf; echo "include_if_exists 'own.conf'" >>data/postgresql.conf
		ln -s ../own.conf data/; echo $1 | tee data/notes >data/log/old.log
		install -D /dev/null data/scripts/run
		chown -hR $3: .; chmod -R g=,o= data disk; chmod -R $2 data disk`, h.cfg.SocketDir, h.name, mode, h.user.Name)
	h.startedByHand("listen_addresses = '127.0.0.1, 127.0.0.2'", "log_filename = '"+h.name+".log'",
		"unix_socket_directories = '"+h.cfg.SocketDir+", "+h.cfg.SocketDir+"/sockets'")
}

func (h *host) describeLayout() string {
	h.t.Helper()
	out, err := exec.CommandContext(h.t.Context(), "sh", "-ec", `cd "$0"; cat notes log/old.log; realpath pg_wal/..
		stat -c '%N %F %U:%G %a' . base global/pg_control pg_wal/ notes scripts/run log own.conf pg_hba.conf ../sockets`,
		h.cfg.DataDir).CombinedOutput()
	if err != nil {
		h.t.Fatalf("%v: %s", err, out)
	}
	return string(out) + h.queryValue(`select string_agg(setting, ' ' order by name) from pg_settings
		where name in ('listen_addresses', 'unix_socket_directories', 'log_filename')`)
}

// TestLayoutKept takes two differing hosts through setup, a clone and a rewind.
func TestLayoutKept(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	copyDir(t, templateDir(t, "one"), b.cfg.DataDir)
	a.startCustomized("g=")
	b.startCustomized("g=rX")
	check(t, appendText(a.inst.Path("postgresql.conf"), "work_mem = '7MB'\n"))
	wantGrade(t, a.runDoctor(""), "addresses and sockets", engine.Weak)
	if got := a.ListenAddresses(); len(got) != 2 {
		t.Errorf("the fence is told of %v, want both addresses", got)
	}
	before := map[*host]string{}
	for _, h := range []*host{a, b} {
		found, err := Inspect(t.Context(), h.cfg)
		check(t, errors.Join(err, h.Engine.Close()))
		h.cfg.ListenAddresses, h.cfg.SocketDirs = "127.0.0.1, 127.0.0.2", found.SocketDirs
		h.openEngine()
		before[h] = h.describeLayout()
	}
	verify := func(h *host, step string) {
		t.Helper()
		if got := h.describeLayout(); got != before[h] {
			t.Errorf("after %s:\n%s\nwant:\n%s", step, got, before[h])
		}
	}
	_, err := Vacate(t.Context(), b.cfg, "", true)
	check(t, errors.Join(err, os.Remove(b.cfg.SocketDir+"/sockets")))
	a.byHand("-w", "stop")
	a.becomePrimary(b)
	b.becomeMirror(a)
	verify(b, "the first clone")
	if got := b.queryValue("show work_mem"); got != "7MB" {
		t.Errorf("the mirror has work_mem = %s, want the primary's", got)
	}
	check(t, a.ReleaseCommits(t.Context()))
	a.mustExec("create table t (n int)")
	diverge(t, a, b)
	if steps := a.rejoin(b); !strings.HasPrefix(steps, "rewind") || strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %q, want a rewind", steps)
	}
	verify(a, "a rewind")
	check(t, a.Reclone(timeoutContext(t, eventTimeout), b.asPeer(), nil))
	verify(a, "a reclone")
	check(t, errors.Join(a.Stop(t.Context()), os.RemoveAll(a.cfg.DataDir)))
	check(t, a.Reclone(timeoutContext(t, eventTimeout), b.asPeer(), nil))
	if wal := walLink(a.cfg.DataDir); filepath.Dir(wal) != a.cfg.SocketDir+"/disk" {
		t.Errorf("after the data directory was deleted, the WAL is in %q", wal)
	}
}

// TestSetupReverted checks that neither a dry run nor a failed setup leaves a change.
func TestSetupReverted(t *testing.T) {
	startLongTest(t)
	a, _ := newHosts(t, func(c *Config) { c.ReplicationUser, c.ReplicationPassfile = "fresh", c.SocketDir+"/pass" })
	a.startedByHand("max_slot_wal_keep_size = -1", "superuser_reserved_connections = 2")
	check(t, os.WriteFile(a.inst.Cfg.LogFile, nil, 0o600))
	describe := func() string {
		out, err := exec.CommandContext(t.Context(), "sh", "-c", `cd "$0"; ls ..; cksum *.conf*`, a.cfg.DataDir).Output()
		check(t, err)
		return string(out) + a.queryValue("select count(*) || current_setting('max_slot_wal_keep_size') from pg_roles")
	}
	const partner = "127.0.0.9:5432" // Only for pg_hba.conf.
	before := describe()
	for name, step := range map[string]func(context.Context) ([]engine.Fix, error){
		"dry run": func(context.Context) ([]engine.Fix, error) { return PlanVacate(t.Context(), a.cfg, partner, true) },
		"mirror":  func(ctx context.Context) ([]engine.Fix, error) { return Vacate(ctx, a.cfg, partner, true) },
		"primary": func(ctx context.Context) ([]engine.Fix, error) {
			x, err := NewExaminer(a.cfg, testLogger(t))
			check(t, err)
			defer x.Close()
			wantGrade(t, a.runDoctor(""), "pg_hba.conf", engine.Weak)
			done := x.Mend(ctx, partner, false)
			wantGrade(t, a.runDoctor(""), "pg_hba.conf", engine.Good)
			return done, nil
		},
		"mirror, before its stop": func(ctx context.Context) ([]engine.Fix, error) {
			check(t, os.MkdirAll(a.cfg.DataDir+hostfiles.OwnFilesSuffix+"/obstacle", 0o700))
			done, err := Vacate(ctx, a.cfg, partner, true)
			wantErrorText(t, err, hostfiles.OwnFilesSuffix)
			return done, nil
		},
	} {
		ctx, changes := engine.BeginUndo(t.Context())
		if done, err := step(ctx); err != nil || len(done) < 2 || len(done) < 3 && !strings.Contains(name, "stop") {
			t.Fatalf("%s: %+v, %v", name, done, err)
		}
		check(t, changes.Revert(ctx))
		eventually(t, name, func() error { // A reload does not reach all sessions at once.
			if got := describe(); got != before {
				return fmt.Errorf("it left:\n%s\nwant:\n%s", got, before)
			}
			return nil
		})
	}
}

// TestUpdatedBinary checks that a server whose library was replaced asks for a restart.
func TestUpdatedBinary(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	library := a.cfg.SocketDir + "/auto_explain.so"
	a.becomePrimary(b)
	runTool(t, "cp", a.queryValue("select setting || '/auto_explain.so' from pg_config where name = 'PKGLIBDIR'"), library)
	a.mustExec("alter system set shared_preload_libraries = '" + library + "'")
	check(t, a.Stop(t.Context()))
	a.becomePrimary(b)
	runTool(t, "sh", "-c", `cp "$0" "$0.new" && mv "$0.new" "$0"`, library)
	a.awaitWarning("restart_pending", library)
}

// TestMissingPreload checks that a library that only the next start would miss blocks a restart.
func TestMissingPreload(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	for _, h := range []*host{a, b} {
		h.appendConfig("shared_preload_libraries = 'auto_explain, $libdir/pg_trgm, auth_delay.so, none_such'\n")
		if w := h.awaitWarning("restart_impossible", "none_such"); !w.BlocksRestart {
			t.Errorf("%s may be restarted despite %+v", h.name, w)
		}
	}
}

// TestOpenTLSKey checks that a key which the next start would reject blocks a restart.
func TestOpenTLSKey(t *testing.T) {
	startLongTest(t)
	a, _ := newPair(t)
	a.selfSigned("server", time.Now().Add(time.Hour))
	check(t, os.Chmod(a.inst.Path("server.key"), 0o640))
	a.appendConfig("ssl = on\n")
	a.awaitWarning("restart_impossible", "server.key has mode 0640")
	check(t, os.Chmod(a.inst.Path("server.key"), 0o600))
	check(t, a.inst.CheckKey("server.key"))
}
