//go:build linux && long

package sqlserver_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

// inNamespaces gives the script a network of its own, and the containers their host names.
const inNamespaces = `ip link set lo up
printf '127.0.0.1 localhost\n127.0.0.11 sql1\n127.0.0.12 sql2\n127.0.0.13 sql3\n' >"$STATE/hosts"
mkdir "$STATE/backups"
./conformance.sh 2022`

func TestScriptOnFakes(t *testing.T) {
	need.Root(t, "namespaces")
	m := newMachine(t, "go", "ip", "mount", "nft", "setpriv", "setsid", "unshare")
	out, err := exec.CommandContext(t.Context(), "go", "build", "-o", m.path("fakesql"),
		"../../test/fake/sqlservertest/fakesql").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--net", "--pid", "--fork", "--kill-child",
		"--mount-proc", "bash", "-ec", inNamespaces)
	cmd.Env = append(append(os.Environ(), m.env()...), "FAKESQL="+m.path("fakesql"))
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	check(t, cmd.Run())
	if found, _ := filepath.Glob(m.path("results/transcript/fake-*.json")); len(found) != 1 {
		t.Errorf("transcripts that are named as the fake's: %v", found)
	}
}
