//go:build linux

package pgconf

import (
	"slices"
	"strings"
	"testing"
)

func TestRunText(t *testing.T) {
	text := RunText("/etc/pg/it's.conf", map[string]string{"work_mem": "4MB", "a.b": `c:\`},
		RunSettings{Commits: HeldFor("witness_sales"), Upstream: "host='x'"})
	for _, want := range []string{
		"include '/etc/pg/it''s.conf'\n", "a.b = 'c:\\\\'\n", "primary_conninfo = 'host=''x'''\n",
		"synchronous_standby_names = 'FIRST 1 (\"witness_sales\")'\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	order := []int{
		strings.Index(text, "wal_receiver_timeout"), strings.Index(text, "include"),
		strings.Index(text, "work_mem"), strings.Index(text, "restart_after_crash"),
	}
	if !slices.IsSorted(order) {
		t.Errorf("overriding settings must come last: %v", order)
	}
	if !strings.Contains(RestText(), `synchronous_standby_names = '"witness: held for nobody\t"'`) {
		t.Errorf("rest.conf:\n%s", RestText())
	}
}

func TestOutranked(t *testing.T) {
	line := IncludeLine(RestFile)
	for after, want := range map[string]bool{
		"": false, "work_mem = 4MB\n": false, "synchronous_standby_names = 'reports'\n": true,
		"include_dir 'conf.d'\n": true, "restore_command = 'cp'\n": true,
		"port = 1\n" + line + "\n# the end\n": false,
	} {
		if got := IsOverridden([]byte("port = 5432\n"+line+"\n"+after), line); got != want {
			t.Errorf("with %q after it: %v", after, got)
		}
	}
}
