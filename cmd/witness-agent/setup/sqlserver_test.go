package setup

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
	sqlserversetup "github.com/witnessd/witnessd/agent/engine/sqlserver/setup"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
)

// runSetup runs the command against a fake instance, with the configuration in dir and no token.
func runSetup(t *testing.T, i *sqlservertest.Instance, dir string, args ...string) (string, error) {
	t.Setenv(sqlserversetup.AdminPasswordEnv, "fake")
	var out bytes.Buffer
	cmd := Command("/etc/witnessd/witness-agent.yaml", nil) // No test gets as far as starting the agent.
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	cmd.SetOut(&out)
	cmd.SetIn(strings.NewReader(""))
	cmd.SetArgs(append([]string{"--config", filepath.Join(dir, "agent.yaml"), "--instance", i.Address()}, args...))
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

func stockInstance(t *testing.T, name string) *sqlservertest.Instance {
	return sqlservertest.Start(t, sqlservertest.Options{Name: name, Edition: "Standard",
		Endpoint: sqlservertest.NoEndpoint})
}

// TestSetupSQLServerPrintsWorkingCommands runs, on the other hosts, the commands that the first one prints.
func TestSetupSQLServerPrintsWorkingCommands(t *testing.T) {
	one, dir := stockInstance(t, "sql1"), t.TempDir()
	one.Exec(t, "CREATE DATABASE [lis]", "CREATE DATABASE [xds]")
	out, err := runSetup(t, one, dir, "--host", "sql1", "--witness", "w1", "--partner", "sql2", "--configuration-replica",
		"sql3", "--trust-server-certificate", "--dry-run")
	if files, _ := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Fatalf("%v, files %v\n%s", err, files, out)
	}
	for _, want := range []string{"PASSWORD = <secret>", "agent must be running", "GROUP [xds] WITH", "BASIC"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
	commands := regexp.MustCompile(`(?m)^ +witness-agent setup (.*)$`).FindAllStringSubmatch(out, -1)
	if len(commands) != 2 {
		t.Fatalf("want commands for two hosts in\n%s", out)
	}
	// A path with backslashes is quoted; none has a space.
	second := append(strings.Fields(strings.ReplaceAll(commands[0][1], "'", "")), "--dry-run")
	third := strings.Fields(strings.ReplaceAll(commands[1][1], "'", ""))
	two := stockInstance(t, "sql2")
	if _, err := runSetup(t, two, dir, second...); err == nil || !cmdline.IsUsageError(err) {
		t.Errorf("without the password file: %v", err)
	}
	if err := os.WriteFile(filepath.Join(dir, "sqlserver.password"), []byte("Copied-password-1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := runSetup(t, two, dir, second...); err != nil || !strings.Contains(out, "for lis, xds on") {
		t.Errorf("the second host: %v\n%s", err, out)
	}
	three := stockInstance(t, "sql3")
	for _, want := range []string{"create the login", "nothing to change"} {
		if out, err := runSetup(t, three, dir, third...); err != nil || !strings.Contains(out, want) {
			t.Errorf("the third host: %v, want %q in\n%s", err, want, out)
		}
	}
}

func TestSetupExplainsMirroringPolicy(t *testing.T) {
	one := stockInstance(t, "sql1")
	one.Exec(t, "CREATE DATABASE [lis]")
	run := func(more ...string) (string, error) {
		return runSetup(t, one, t.TempDir(), append(more,
			"--engine", config.EngineMirroring, "--host", "sql1", "--witness", "w1", "--partner", "sql2", "--dry-run")...)
	}
	partnerIsBounded := regexp.MustCompile(`(?m)^ +witness-agent setup .* --policy bounded`)
	out, err := run()
	if err != nil || !strings.Contains(out, "policy: strict. ") || partnerIsBounded.MatchString(out) {
		t.Errorf("by default: %v\n%s", err, out)
	}
	out, err = run("--policy", "bounded")
	if err != nil || !strings.Contains(out, "policy: bounded. ") || !partnerIsBounded.MatchString(out) {
		t.Errorf("with the bound: %v\n%s", err, out)
	}
	if _, err := run("--policy", "loose"); !cmdline.IsUsageError(err) {
		t.Errorf("an unknown policy: %v", err)
	}
}

func TestSetupSQLServerWritesConfiguration(t *testing.T) {
	one := stockInstance(t, "sql1")
	one.Exec(t, `CREATE DATABASE [a "b" #c]`)
	t.Setenv(sqlserversetup.AdminPasswordEnv, "fake")
	s := &setup{path: filepath.Join(t.TempDir(), "agent.yaml"), host: "sql1", witness: []string{"w1"}, partner: "sql2"}
	s.out, s.sql.Instance, s.sql.engine = &bytes.Buffer{}, one.Address(), config.EngineMirroring
	s.sql.policy = "bounded"
	plan, err := s.planSQLServer(t.Context(), config.Config{}, nil)
	if err == nil {
		_, err = s.configureSQLServer(plan)
	}
	if err != nil {
		t.Fatal(err)
	}
	c, existing, err := s.loadSQLServer()
	if err != nil || existing == nil || !s.meansSQLServer() {
		t.Fatal(existing, err)
	}
	got := existing.SQLServer
	if c.Host != "sql1" || existing.Engine != config.EngineMirroring || existing.Gate.Listen != "" ||
		!slices.Equal(got.Databases, []string{`a "b" #c`}) || got.ConnectAddress() != one.Address() ||
		got.PasswordFile != plan.Config.PasswordFile || got.Service.Unit != "mssql-server.service" || got.Policy != "bounded" {
		t.Errorf("wrote %+v", existing)
	}
	s.sql.Databases = []string{"other"}
	if flags := s.sql.conflictsWith(*existing); !slices.Equal(flags, []string{"--database"}) {
		t.Errorf("conflicting flags: %q", flags)
	}
}

func TestSetupRefusesSQLServerFlagsForOthers(t *testing.T) {
	s := &setup{path: filepath.Join(t.TempDir(), "agent.yaml"), dataDir: "/pg/main"}
	s.find, s.sql.given = func() ([]config.Instance, error) { return nil, nil }, []string{"--dry-run"}
	if err := s.run(t.Context()); err == nil || !cmdline.IsUsageError(err) {
		t.Errorf("a dry run that would not be dry: %v", err)
	}
}
