//go:build linux

package mariadb

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

// The guide's script loads the primary's cached pages on the mirror.
func TestWarmMirrorAsDocumented(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t, func(c *Config) {
		c.Settings["innodb_buffer_pool_size"] = "128M" // InnoDB evicts pages from a smaller one, to keep some free.
		c.Settings["innodb_buffer_pool_load_at_startup"] = "OFF"
	})
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.awaitDeferred()
	a.mustExec("create database shop", "use shop",
		"create table hot (n int primary key, filler char(200) default '') engine=InnoDB select seq n from seq_1_to_10000")
	b.becomeMirror(a)
	b.stopManually() // The check of the new copy has read the table.
	b.awaitState("the server has exited", func(s engine.State) bool { return !s.Running })
	b.becomeMirror(a)
	const query = `select count(*) from information_schema.innodb_buffer_page
		where space = (select space from information_schema.innodb_sys_tables where name = 'shop/hot')`
	want := a.queryValue(query)
	if got := b.queryValue(query); got == want {
		t.Fatalf("the mirror has all %s pages beforehand", got)
	}

	guide, err := os.ReadFile("../../../docs/guides/maintenance.md")
	check(t, err)
	_, script, _ := strings.Cut(string(guide), "```sh\nlist=/var/lib/mysql")
	script, _, _ = strings.Cut(script, "```")
	// Both hosts are on this machine, so ssh runs its command here, with the mirror's directory and socket.
	hosts := fmt.Sprintf(`mariadb() { command mariadb --no-defaults -u %s -S $socket "$@"; }
		ssh() { socket=%s; eval "${2//%s/%s}"; }
		socket=%s list=%s`, a.cfg.User, b.cfg.Socket, strings.ReplaceAll(a.cfg.DataDir, "/", `\/`), b.cfg.DataDir,
		a.cfg.Socket, a.cfg.DataDir)
	script = hosts + strings.ReplaceAll(script, "-o mysql", "-o "+a.cfg.OSUser)
	cmd := exec.CommandContext(timeoutContext(t, eventTimeout), "bash", "-c", script)
	cmd.Env = []string{"PATH=" + filepath.Join(testbed.base, "bin") + ":/usr/bin:/bin"}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s\n%v: %s", script, err, out)
	}
	eventually(t, "the mirror loads the pages", func() error {
		if got := b.queryValue(query); got != want {
			return fmt.Errorf("it has %s of %s", got, want)
		}
		return nil
	})
}
