//go:build linux

// Package sqlserver_test tests conformance.sh with a stand-in for docker.
package sqlserver_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

// agentStandIn runs each command that it is given twice, and writes a transcript.
const agentStandIn = `#!/bin/bash
echo "agent $*" >>"$STATE/calls"
while (($#)); do
	case $1 in
	--*-command) sh -c "$2" && sh -c "$2" || exit 99 ;;
	--transcript) [[ -n $NO_TRANSCRIPT ]] || echo {} >"$2" ;;
	esac
	shift
done
exit "${AGENT_STATUS:-0}"
`

const goStandIn = `#!/bin/bash
case $1 in
build) cp "$STATE/agent" "$3" ;;
test) echo "${REPLAY:---- PASS: TestReplayFolder (1s)}"; [[ $REPLAY != *FAIL* ]] ;;
esac
`

// machine is a directory that is the whole PATH, so that no test can reach a real docker.
type machine string

func newMachine(t *testing.T, programs ...string) machine {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "with a space")
	check(t, os.Mkdir(dir, 0o755))
	for _, name := range append(programs, strings.Fields("bash sh awk cat cp date dirname grep id mkdir mktemp mv od rm "+
		"rmdir sed sleep tail tee tr uname")...) {
		path, err := exec.LookPath(name)
		check(t, err)
		check(t, os.Symlink(path, filepath.Join(dir, name)))
	}
	docker, err := filepath.Abs("testdata/docker")
	check(t, err)
	check(t, os.Symlink(docker, filepath.Join(dir, "docker")))
	return machine(dir)
}

func (m machine) path(name string) string { return filepath.Join(string(m), name) }

func (m machine) read(name string) string {
	raw, _ := os.ReadFile(m.path(name))
	return string(raw)
}

func (m machine) env() []string {
	return []string{"PATH=" + string(m), "STATE=" + string(m), "RESULTS_DIR=" + m.path("results"), "ACCEPT_EULA=Y"}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestScript(t *testing.T) {
	need.Time(t)
	for name, test := range map[string]struct {
		args, env, without string
		status             int
		want               string // in the output or in the calls
	}{
		"passes":              {want: "network disconnect"},
		"without Go":          {without: "go", want: "golang:1."},
		"2019":                {args: "2019 --only groups", want: "--skip groups/contained --only groups"},
		"unknown version":     {args: "2016", status: 2, want: "unknown version"},
		"no consent":          {env: "ACCEPT_EULA=", status: 2, want: "set ACCEPT_EULA=Y"},
		"no Docker":           {without: "docker", status: 2, want: "Docker: install it"},
		"no Compose":          {env: "FAIL=compose version", status: 2, want: "Docker Compose 2"},
		"no daemon":           {env: "FAIL=info", status: 2, want: "a Docker daemon"},
		"little memory":       {env: "INFO=linux x86_64 2000000000", status: 2, want: "Docker has 2000 MB"},
		"Windows containers":  {env: "INFO=windows x86_64 8000000000", status: 2, want: "Linux containers"},
		"no image":            {env: "FAIL=compose up", status: 1, want: "did not start"},
		"a check fails":       {env: "AGENT_STATUS=1", status: 1, want: "replaying"},
		"a check was not run": {env: "AGENT_STATUS=3", status: 3, want: "replaying"},
		"no transcript":       {env: "NO_TRANSCRIPT=1", status: 1, want: "No transcript"},
		"the fake differs":    {env: "REPLAY=--- FAIL", status: 4, want: "The replay failed"},
		"nothing is replayed": {env: "REPLAY=no tests to run", status: 4, want: "The replay failed"},
		"removal fails":       {env: "FAIL=compose down", status: 1, want: "still there"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			check(t, os.MkdirAll(m.path("results/transcript"), 0o755))
			for name, text := range map[string]string{
				"agent": agentStandIn, "go": goStandIn, "go-in-image": goStandIn, "results/transcript/earlier.json": "{}",
			} {
				check(t, os.WriteFile(m.path(name), []byte(text), 0o755))
			}
			if test.without != "" {
				check(t, os.Remove(m.path(test.without)))
			}
			cmd := exec.CommandContext(t.Context(), "./conformance.sh", strings.Fields(test.args)...)
			cmd.Env = append(m.env(), test.env)
			raw, _ := cmd.CombinedOutput()
			calls := m.read("calls")
			out := string(raw) + calls + m.read("results/containers.log")
			if cmd.ProcessState.ExitCode() != test.status || !strings.Contains(out, test.want) {
				t.Errorf("%v, want status %d and %q:\n%s", cmd.ProcessState, test.status, test.want, out)
			}
			started := strings.Contains(calls, "compose up")
			if started != (test.status != 2) || started != strings.Contains(calls, "compose down") {
				t.Errorf("containers are started without need, or not removed:\n%s", calls)
			}
			if password := strings.TrimSpace(m.read("password")); password != "" && strings.Contains(out, password) {
				t.Errorf("the password is shown:\n%s", out)
			}
		})
	}
}
