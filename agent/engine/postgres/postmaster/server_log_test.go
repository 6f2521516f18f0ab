//go:build linux

package postmaster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCauseOf(t *testing.T) {
	const at = "2026-01-01 00:00:00 UTC [7] "
	for want, log := range map[string]string{
		"": at + "LOG:  starting PostgreSQL 15\n" + at + "FATAL:  the database system is starting up",
		"recovery aborted because of insufficient parameter settings; max_connections = 50 is a lower setting than on " +
			"the primary server, where its value was 100.; You can restart the server after making the necessary " +
			"configuration changes.": at + "FATAL:  recovery aborted because of insufficient parameter settings\n" +
			at + "DETAIL:  max_connections = 50 is a lower setting than on the primary server, where its value was 100.\n" +
			at + "HINT:  You can restart the server after making the necessary configuration changes.\n" +
			at + "LOG:  startup process (PID 8) exited with exit code 1\n" +
			at + "postgres@x FATAL:  role \"x\" does not exist\n" + at + "LOG:  database system is shut down",
	} {
		if got := CauseOf(strings.Split(log, "\n")); got != want {
			t.Errorf("got %q\nwant %q", got, want)
		}
	}
}

func TestReadFromRotatedLog(t *testing.T) {
	name := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(name, []byte("new"), 0o600); err != nil {
		t.Fatal(err)
	}
	if text, err := ReadFrom(name, 100); text != "new" || err != nil {
		t.Errorf("got %q, %v", text, err)
	}
}
