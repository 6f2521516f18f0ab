//go:build linux

package mariadb

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestEventsBefore(t *testing.T) {
	for options, want := range map[string]bool{
		"--event_scheduler=on\n--event_scheduler=OFF\n": true, "--event-scheduler=ON\n": true, "--event_scheduler=OFF\n": false,
		"--event_scheduler=off\n--event_scheduler=OFF\n": false, "": false,
		"--event_scheduler\n--event_scheduler=OFF\n": true,
	} {
		if got := eventsBefore(options); got != want {
			t.Errorf("%q: %v", options, got)
		}
	}
}

func TestChanging(t *testing.T) {
	const frame = "/*!50530 SET @@SESSION.PSEUDO_SLAVE_MODE=1*/;\nDELIMITER /*!*/;\n# at 4\nBINLOG '\nabc\n'/*!*/;\n" +
		"use `shop`/*!*/;\nSET TIMESTAMP=1/*!*/;\n"
	for statement, harmless := range map[string]bool{
		"ANALYZE TABLE t": true, "optimize table t": true, "FLUSH PRIVILEGES": true, "DROP TABLE t": false,
		"### INSERT INTO `shop`.`t`": false, "ALTER TABLE t ADD c INT": false,
	} {
		if got := changing(frame + statement + "\n/*!*/;\nDELIMITER ;\n# End of log file\n"); (got == "") != harmless {
			t.Errorf("%s: %q", statement, got)
		}
	}
}

func TestStrange(t *testing.T) {
	for _, test := range []struct {
		who     receivers
		clients uint64
		want    string
	}{
		{receivers{}, 0, ""},
		{receivers{own: []string{"b:1"}}, 1, ""},
		{receivers{own: []string{"b:1"}, others: []string{"x at c:1"}}, 1, ""}, // An asynchronous one.
		{receivers{own: []string{"b:1"}, others: []string{"x at c:1"}}, 2, "x at c:1"},
		{receivers{others: []string{"x at c:1"}}, 1, "x at c:1"},
		{receivers{own: []string{"b:1", "c:2"}}, 2, "b:1 and c:2"},
	} {
		if got := test.who.strange(test.clients); (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%+v with %d: %q", test.who, test.clients, got)
		}
	}
}

func TestFrames(t *testing.T) {
	var wire bytes.Buffer
	for _, piece := range []string{"one", "", "end"} {
		check(t, writeFrame(&wire, []byte(piece)))
	}
	for _, want := range []string{"one", "", "end"} {
		if got, err := readFrame(&wire, nil); err != nil || string(got) != want {
			t.Errorf("%q, %v", got, err)
		}
	}
	if _, err := readFrame(&wire, nil); err == nil {
		t.Error("a piece was read behind the end")
	}
	if _, err := readFrame(strings.NewReader("\xff\xff\xff\xffx"), nil); err == nil {
		t.Error("a piece without a limit was taken")
	}
}

func TestEnoughApplied(t *testing.T) {
	for _, test := range []struct {
		left   int64
		waited time.Duration
		want   bool
	}{{20, 0, true}, {21, 0, false}, {260, 4 * time.Second, false}, {260, 5 * time.Second, true}, {501, 10 * time.Second, false}} {
		if got := enoughApplied(test.left, test.waited); got != test.want {
			t.Errorf("%d after %v: %v", test.left, test.waited, got)
		}
	}
}

// TestBacklog checks that the estimate follows the applier's full speed, the bytes, and the time without progress.
func TestBacklog(t *testing.T) {
	var b backlog
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	step := func(after time.Duration, left int64, applied uint64, locked bool, bytes int64, want time.Duration) {
		t.Helper()
		at = at.Add(after)
		b.update(left, applied, locked, at)
		if got := b.estimate(left, bytes, at); got != want {
			t.Errorf("%d left after %d: %v, want %v", left, applied, got, want)
		}
	}
	step(0, 10_000, 0, false, 0, 10_000/assumedRate*time.Second)
	step(time.Second, 9_000, 1_000, false, 0, 9*time.Second)
	step(time.Minute, 9_000, 1_000, true, 0, 9*time.Second) // A backup's lock does not count as work.
	step(time.Second, 0, 10_000, false, 0, 0)
	step(time.Second, 1, 10_001, false, 3*assumedThroughput, 3*time.Second)
	step(time.Minute, 1, 10_001, false, 0, time.Minute)
}

func TestAllAppliersLocked(t *testing.T) {
	const working, idle, table = "Update_rows_log_event::find_row(-1)", "Waiting for work from SQL thread", "Waiting for backup lock"
	for _, test := range []struct {
		states   []string
		rowWaits int
		want     bool
	}{
		{[]string{idle}, 1, false}, {[]string{working, idle}, 0, false}, {[]string{working, idle}, 1, true},
		{[]string{working, working}, 1, false}, {[]string{table, idle}, 0, true}, {[]string{table, working}, 0, false},
	} {
		all := []row{{"user": "system user", "command": "Slave_IO", "state": "Queueing master event to the relay log"}}
		for _, state := range test.states {
			all = append(all, row{"user": "system user", "command": "Slave_worker", "state": state})
		}
		if got := allAppliersLocked(all, test.rowWaits); got != test.want {
			t.Errorf("%+v", test)
		}
	}
}

func TestTornRelayLogIsNoDivergence(t *testing.T) {
	if (replica{applyCode: codeRelayLogRead}).diverged() || !(replica{applyCode: codeRelayLogRead, byGTID: true}).diverged() {
		t.Error("only a replay may run into the end of the relay log")
	}
}

func TestConfigOf(t *testing.T) {
	for options, want := range map[string][3]string{
		"": {"/var/lib/mysql", "/run/mysqld/mysqld.sock", ":3306"},
		"--datadir=/srv/db/\n--socket=/srv/s\n--bind-address=10.0.0.1\n--port=3307\n": {"/srv/db", "/srv/s", "10.0.0.1:3307"},
		"--bind-address=127.0.0.1\n": {"/var/lib/mysql", "/run/mysqld/mysqld.sock", ":3306"},
	} {
		c := configOf(settingsOf(options))
		if got := [3]string{c.DataDir, c.Socket, c.Listen}; got != want {
			t.Errorf("%q: %v", options, got)
		}
	}
}

func TestVacant(t *testing.T) {
	c := Default()
	c.DataDir = t.TempDir()
	check(t, Vacant(c))
	c.DataDir = "/"
	if err := Vacant(c); err == nil {
		t.Error("a directory with something in it is vacant")
	}
}

// TestDatabase: a mirror's directory that was emptied for the copy is still its server's.
func TestDatabase(t *testing.T) {
	for name, test := range map[string]struct {
		file string
		want bool
	}{"data": {"ibdata1", true}, "ready for a copy": {"", true}, "something else": {"notes.txt", false}} {
		dir := t.TempDir()
		if test.file != "" {
			if err := os.WriteFile(filepath.Join(dir, test.file), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := database(dir); (err == nil) != test.want {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := database(filepath.Join(t.TempDir(), "missing")); err == nil {
		t.Error("a directory that is not there counts")
	}
}
