//go:build linux && long

package apply

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/need"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startLab starts a witness and three agents without a pair. db1 has the data.
func startLab(t *testing.T) *lab.Lab {
	t.Helper()
	need.E2E(t)
	lab, err := lab.StartLab(t.Context(), lab.Spec{
		Options: lab.Options{Engine: "postgres", RaftProfile: "wide"}, Unmanaged: true,
		Hosts: []lab.HostSpec{{Name: "db1", Site: "north"}, {Name: "db2", Site: "north"}, {Name: "db3", Site: "north"}},
	})
	check(t, err)
	t.Cleanup(func() { check(t, lab.Finish()) })
	check(t, lab.Host("db1").Initialize(t.Context()))
	for _, h := range lab.Pair.AllHosts() {
		check(t, h.Start())
	}
	return lab
}

func TestGuide(t *testing.T) {
	lab, file := startLab(t), filepath.Join(t.TempDir(), "pairs.yaml")
	run := func(line string, wantCode int, want string) string {
		t.Helper()
		out, err := lab.Ctl(t.Context(), strings.Fields(line+" --timeout 1m")...)
		t.Logf("witnessctl %s\n%s", line, out)
		code := 0
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			code, err = exit.ExitCode(), nil
		}
		if err != nil || code != wantCode || !strings.Contains(out, want) {
			t.Fatalf("exit code %d, %v; want %d and %q", code, err, wantCode, want)
		}
		return out
	}
	apply := func(text, flags string, code int, want string) {
		t.Helper()
		check(t, os.WriteFile(file, []byte(text), 0o600))
		run("apply -f "+file+" "+flags, code, want)
	}
	page, err := os.ReadFile("../../../docs/guides/pairs-from-git.md")
	check(t, err)
	_, example, _ := strings.Cut(string(page), "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	example = strings.Replace(example, "sat 02:00-04:00", findClosedWindow(), 1)

	const drift = "--dry-run --exit-code"
	apply(example, drift, 3, "1 to change")
	apply(example, "--wait=5m", 0, "1 changed")
	check(t, lab.Host("db3").CheckSQL(t.Context(), "show work_mem", "64MB"))
	run("export --dir "+filepath.Dir(file), 0, "1 written")
	exported, err := os.ReadFile(filepath.Join(filepath.Dir(file), "sales.yaml"))
	check(t, err)

	run("pair switchover sales", 0, "")
	apply(example, "--wait=5m", 0, "0 changed")
	run("pair replace-mirror sales --host db3", 0, "")
	apply(example, "--wait=5m", 0, "db1 is a replica at present")
	apply(string(exported), drift, 0, "0 to change")

	const sales = "pairs:\n- name: sales\n  hosts: [db2, db3]\n  "
	apply(sales+"settings: {work_mem: plenty}", "", 3, "pairs.yaml:4: sales:")
	apply(sales+"settings: {shared_buffers: 40MB}", "", 0, "needs a restart for shared_buffers")
	apply(sales+`policy: {lease: 14s, strict: no, spare_after: off, sites: "north,north", prefer: db2,
    failback: daily 02:00-04:00, drill_degree: pull-plug}`, "", 0, "1 changed")
	apply(string(exported), "", 0, "policy.prefer: db2 -> off")
	apply(string(exported), drift, 0, "0 to change")
	apply(sales+"replicas: []\n  policy: {drill_window: off}", "--prune", 0, "- replicas.db1")
	run("pair show sales -o json", 0, `"primary": "db2"`)
}

// findClosedWindow returns a drill window that does not open during the test.
func findClosedWindow() string { return time.Now().AddDate(0, 0, 3).Format("Mon") + " 02:00-04:00" }
