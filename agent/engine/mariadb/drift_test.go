//go:build linux

package mariadb

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
)

// awaitDifferences exchanges descriptions until the mirror's warnings have the codes and contain the texts.
func awaitDifferences(primary, mirror *host, accepted []string, codes string, texts ...string) {
	mirror.t.Helper()
	eventually(mirror.t, "differences "+codes, func() error {
		primary.notices.comparison.Expire()
		primary.Compare(engine.Partner{Self: primary.name, Host: mirror.name, Accepted: accepted})
		primary.mustObserve()
		description := primary.Description()
		if description == nil || mirror.mustObserve().Role != engine.RoleMirror {
			return errors.New("no description yet")
		}
		partner := engine.Partner{Self: mirror.name, Host: primary.name, Description: description}
		mirror.Compare(partner)
		mirror.notices.comparison.Expire()
		found := slices.DeleteFunc(mirror.mustObserve().Warnings, func(w engine.Warning) bool {
			return !strings.HasPrefix(w.Text, "differs from ")
		})
		var got []string
		for _, w := range found {
			got = append(got, w.Code)
		}
		text := lease.JoinWarnings(found)
		if strings.Join(got, " ") != codes || slices.ContainsFunc(texts, func(s string) bool {
			return !strings.Contains(text, s)
		}) {
			return fmt.Errorf("got %q: %s", got, text)
		}
		return nil
	})
}

// TestHostsDiffer starts with hosts of different size. A marker that differs proves that they were compared, and that
// nothing else is named, also after a switchover.
func TestHostsDiffer(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) {
		keys := filepath.Join(filepath.Dir(c.DataDir), "keys")
		text := "1;" + strings.Repeat("ab", 32) + "\n"
		if filepath.Base(filepath.Dir(c.DataDir)) == "a" {
			text = "# the same key\n" + strings.ToUpper(text)
			maps.Copy(c.Settings, map[string]string{
				"innodb_buffer_pool_size": "160M", "innodb_log_file_size": "16M", "thread_pool_size": "16",
				"innodb_io_capacity": "4000", "innodb_read_io_threads": "8", "table_open_cache": "700", "key_buffer_size": "8M",
				"open_files_limit": "3000", "tmp_table_size": "64M", "max_heap_table_size": "64M", "sort_buffer_size": "4M",
			})
		}
		check(t, os.WriteFile(keys, []byte(text), 0o644))
		c.Settings["plugin_load_add"], c.Settings["file_key_management_filename"] = "file_key_management", keys
	})
	onlyMarker := func(primary, mirror *host) {
		t.Helper()
		primary.mustExec("set global div_precision_increment = 5")
		mirror.mustExec("set global div_precision_increment = 6")
		awaitDifferences(primary, mirror, nil, "setting_differs", fmt.Sprintf(
			": div_precision_increment is 5 on %s and 6 on %s; make the hosts equal", primary.name, mirror.name))
		awaitDifferences(primary, mirror, []string{"div_*"}, "")
		mirror.mustExec("set global div_precision_increment = 5")
	}
	onlyMarker(a, b)

	a.mustExec("set global event_scheduler = on", "set global init_connect = 'set @password = \"hunter2\"'")
	b.mustExec("set global time_zone = '-05:00'", "set global max_connections = 100")
	awaitDifferences(a, b, nil, "setting_differs", "event_scheduler is ON on a and OFF on b", "-05:00 (UTC-05:00) on b",
		"init_connect is not the same", "max_connections is 151 on a and 100 on b")
	doctor, err := NewExaminer(a.cfg, nil)
	check(t, err)
	defer doctor.Close()
	checks := doctor.Examine(t.Context(), engine.Partner{Self: "a", Host: "b", Description: b.Description()})
	if got, want := fmt.Sprint(checks), "max_connections is 151 on a and 100 on b"; !strings.Contains(got, want) {
		t.Errorf("the primary's doctor reports %s, want %q", got, want)
	}
	if description := string(a.Description()); strings.Contains(description, "hunter2") ||
		strings.Contains(strings.ToLower(description), "abababab") {
		t.Errorf("a secret leaves its host: %s", description)
	}
	a.mustExec("set global event_scheduler = off", "set global init_connect = ''")
	b.mustExec("set global time_zone = default", "set global max_connections = default")

	a.mustExec("set session sql_log_bin = 0", "install soname 'ha_blackhole'")
	awaitDifferences(a, b, []string{"*"}, "library_missing", "b has no plugin blackhole")
	a.mustExec("set session sql_log_bin = 0", "uninstall soname 'ha_blackhole'")

	// A key file counts from the server's next start.
	check(t, os.WriteFile(a.cfg.Settings["file_key_management_filename"], []byte("1;"+strings.Repeat("cd", 32)), 0o644))
	onlyMarker(a, b)
	check(t, os.WriteFile(a.cfg.Settings["file_key_management_filename"], []byte("1;"+strings.Repeat("ab", 32)), 0o644))
	_, err = a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	check(t, err)
	b.becomePrimary(a)
	a.becomeMirror(b)
	b.holdFor(a)
	onlyMarker(b, a)
}

// TestAccountsDiffer checks that an account is named if it was changed with the binlog off, and not if the mirror lags.
func TestAccountsDiffer(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("create user one, two, three", "grant select on shop.* to two", "insert into shop.t values (1, 'last')")
	awaitSameRows(t, a, b)
	b.mustExec("set sql_log_bin = 0", "drop user one", "revoke select on shop.* from two")
	awaitDifferences(a, b, nil, "setting_differs", "b has no account one@%; b has another account two@% than a")

	b.mustExec("stop slave sql_thread")
	a.mustExec("create user four")
	awaitDifferences(a, b, []string{"one@%", "two@%"}, "")
}
