//go:build !windows

package agentcmd

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// preparedFakes starts two instances that have endpoints already, as validate.sh requires.
func preparedFakes(t *testing.T) (a, b *sqlservertest.Instance) {
	o := sqlservertest.Options{Ping: 100 * time.Millisecond, BackupDir: t.TempDir()}
	return sqlservertest.Start(t, o), sqlservertest.Start(t, o)
}

// validateArguments runs validate.sh with a stand-in for the agent, which saves its arguments and password, prints
// output and exits with code.
func validateArguments(
	t *testing.T, environment []string, output, code string, steps ...string,
) (args []string, printed string, exit int) {
	dir := t.TempDir()
	standIn, saved := filepath.Join(dir, "witness-agent"), filepath.Join(dir, "arguments")
	script := "#!/bin/sh\nprintf '%s\\n' \"$@\" \"$SQLCMDPASSWORD\" >" + saved + "\nprintf '" + output + "'\nexit " +
		code + "\n"
	if err := os.WriteFile(standIn, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	run := exec.CommandContext(t.Context(), "bash", append([]string{"../../../deploy/sqlserver/validate.sh"}, steps...)...)
	run.Env = append([]string{
		"PATH=" + os.Getenv("PATH"), "WITNESS_AGENT=" + standIn, "VALIDATE_BREAKS_THIS_PAIR=yes", "A=a", `B=tcp:b\lync,1500`,
		"A_ENDPOINT=TCP://a:5022", "B_ENDPOINT=tcp://b:5022", "SHARE_A=/share", "SHARE_B=/share",
	}, environment...)
	raw, _ := run.CombinedOutput()
	if lines, err := os.ReadFile(saved); err == nil {
		args = strings.Split(strings.TrimSuffix(string(lines), "\n"), "\n")
	}
	return args, string(raw), run.ProcessState.ExitCode()
}

func executeCommand(t *testing.T, args ...string) (output string, code int) {
	var out strings.Builder
	cmd := Command()
	cmd.SetOut(&out)
	cmd.SetArgs(args)
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		return out.String() + err.Error(), exitCode(err)
	}
	return out.String(), 0
}

func TestConformanceExitCodes(t *testing.T) {
	t.Setenv("MSSQL_SA_PASSWORD", "fake")
	for _, c := range []struct {
		name    string
		prepare func(a, b *sqlservertest.Instance)
		args    []string
		code    int
		want    string
	}{
		{name: "passed", args: []string{"--only", "mirroring/errors"}, want: "1 passed, 0 failed, 0 not run"},
		{name: "not run", args: []string{"--only", "mirroring/errors,groups/hold"}, code: 3, want: "NOT RUN  groups/hold"},
		{name: "unknown flag", args: []string{"--password", "fake"}, code: 2, want: "unknown flag"},
		{name: "no password", args: []string{"--password-env", "NOT_SET"}, code: 2, want: "set NOT_SET"},
		{
			name: "failed", args: []string{"--only", "mirroring/errors,groups/hold"}, code: 1, want: "FAIL     mirroring/errors",
			prepare: func(_, b *sqlservertest.Instance) {
				b.Knobs().FailNext("witness_conformance_db1", model.ForceService, nil)
			},
		},
		{
			name: "refused", code: 2, want: "database [sales]",
			prepare: func(a, _ *sqlservertest.Instance) { a.Exec(t, "CREATE DATABASE sales") },
		},
	} {
		a, b := preparedFakes(t)
		if c.prepare != nil {
			c.prepare(a, b)
		}
		args := []string{"conformance", "--existing-endpoints", "--backup-dir", "/share", "--transcript",
			filepath.Join(t.TempDir(), "t.json")}
		for _, i := range []*sqlservertest.Instance{a, b} {
			args = append(args, "--server", i.Address(), "--endpoint", strings.TrimPrefix(i.Endpoint(), "TCP://"))
		}
		if output, code := executeCommand(t, append(args, c.args...)...); code != c.code ||
			!strings.Contains(output, c.want) {
			t.Errorf("%s: exit code %d, want %d and %q in\n%s", c.name, code, c.code, c.want, output)
		}
	}
}

// The arguments that validate.sh makes from its released variables work with the command.
func TestValidateRunsConformance(t *testing.T) {
	a, b := preparedFakes(t)
	args, _, _ := validateArguments(t, []string{
		"A=" + strings.Replace(a.Address(), ":", ",", 1), "B=" + b.Address(), "A_ENDPOINT=" + a.Endpoint(),
		"B_ENDPOINT=" + b.Endpoint(), "SQLCMD=sqlcmd -U sa -P fake -C", "DATABASES=3", "CUT=true", "HEAL=true",
		"START_A=true",
	}, "", "0")
	args, password := args[:len(args)-1], args[len(args)-1]
	if strings.Contains(strings.Join(args, " "), "fake") {
		t.Errorf("the password is among the arguments %q", args)
	}
	t.Setenv("SQLCMDPASSWORD", password)
	output, code := executeCommand(t, append(args, "--transcript", filepath.Join(t.TempDir(), "t.json"),
		"--skip", "link-cut,mirroring/lone-restart,mirroring/forced-service")...)
	for _, want := range []string{"mirroring 3 databases", "3 passed, 0 failed", "NOT RUN  mirroring/rescue"} {
		if code != exitIncomplete || !strings.Contains(output, want) {
			t.Errorf("exit code %d, want %d and %q in\n%s", code, exitIncomplete, want, output)
		}
	}
}

func TestValidateExitCodes(t *testing.T) {
	for _, c := range []struct {
		environment        []string
		step, output, code string
		exit               int
		want               string
	}{
		{nil, "errors", `PASS     x\n`, "0", 0,
			"--server a:1433 --endpoint a:5022 --start-command  --server b:1500 --endpoint b:5022"},
		{nil, "errors", `FAIL     x: 1\nFAIL     y: 2\n`, "1", 2, "DIFFERS y: 2"},
		{nil, "group", `NOT RUN  x\n`, "3", 100, "NOT RUN"},
		{[]string{"VALIDATE_BESIDE_OTHERS=yes"}, "errors", "", "2", 100, "no longer used"},
		{[]string{"VALIDATE_BREAKS_THIS_PAIR="}, "errors", "", "0", 100, "VALIDATE_BREAKS_THIS_PAIR=yes"},
		{[]string{`A=a\lync`}, "errors", "", "0", 100, "give the port"},
		{nil, "erros", "", "0", 100, "no step is called erros"},
		{nil, "block", "", "0", 100, "set CUT"},
	} {
		args, output, exit := validateArguments(t, c.environment, c.output, c.code, c.step)
		if output += strings.Join(args, " "); exit != c.exit || !strings.Contains(output, c.want) {
			t.Errorf("%v %s: exit code %d, want %d and %q in\n%s", c.environment, c.step, exit, c.exit, c.want, output)
		}
	}
}
