//go:build linux

package mariadb

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

// TestChangedKeyNotCloned: a key that cannot decrypt the redo log is named. With the right key, damage is cloned.
func TestChangedKeyNotCloned(t *testing.T) {
	t.Parallel()
	writeKey := func(c *Config, digit string) {
		name := filepath.Join(filepath.Dir(c.DataDir), "keys")
		check(t, os.WriteFile(name, []byte("1;"+strings.Repeat(digit, 64)+"\n"), 0o644))
		c.Settings["plugin_load_add"], c.Settings["file_key_management_filename"] = "file_key_management", name
		c.Settings["innodb_encrypt_log"] = "ON"
	}
	a, b := newPair(t, func(c *Config) { writeKey(c, "1") })
	a.mustRelease()
	a.mustExec("insert into shop.t values (1, 'encrypted')")
	awaitSameRows(t, a, b)
	b.crash()
	writeKey(&b.cfg, "2")
	b.restartAgent()
	b.mustAskOperator(a, supervisor.ErrRepairBlocked, "the content of file_key_management_filename changed")

	writeKey(&b.cfg, "1")
	if b.mustRepair(a) {
		t.Fatal("cloned with the right key")
	}
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	b.addOption("log_warnings = 1")
	b.addOption("sort-buffer-size = 3M")
	if b.overwrite("ibdata1"); !b.mustRepair(a) {
		t.Error("a damaged copy was not cloned")
	}
}

// TestBadOptionNamedOnce: the server and the trial server fail in the same way, which is reported once.
func TestBadOptionNamedOnce(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustRelease()
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	b.addOption("no_such_option = 1")
	_, err := b.repair(a, a.asPeer())
	if !errors.Is(err, supervisor.ErrRepairBlocked) || strings.Count(err.Error(), "no_such_option") != 1 {
		t.Errorf("got %v", err)
	}
}
