package setup

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/doctor"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/testenv"
)

// site is three fake instances, sql1 to sql3; the third is Express edition.
type site struct {
	t         *testing.T
	instances []*sqlservertest.Instance
	adminFile string
	dir       string
}

func newSite(t *testing.T, o sqlservertest.Options) *site {
	s := &site{t: t, adminFile: filepath.Join(t.TempDir(), "sa"), dir: t.TempDir()}
	if err := os.WriteFile(s.adminFile, []byte("fake\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	o.Ping, o.BackupDir = 50*time.Millisecond, t.TempDir()
	for n := range 3 {
		if o.Name = fmt.Sprint("sql", n+1); n == 2 {
			o.Edition, o.EndpointRole = "Express", "WITNESS"
		}
		s.instances = append(s.instances, sqlservertest.Start(t, o))
	}
	return s
}

// stockSite starts instances as they are after installation, with databases on the first.
func stockSite(t *testing.T, o sqlservertest.Options, databases ...string) *site {
	o.Endpoint = sqlservertest.NoEndpoint
	s := newSite(t, o)
	for _, name := range databases {
		s.instances[0].Exec(t, tsql.CreateDatabase(name).Text, "ALTER DATABASE "+tsql.Name(name)+" SET RECOVERY SIMPLE")
	}
	return s
}

// options returns the options of the first host. The hosts share one password file, as they do once it is copied.
func (s *site) options() Options {
	return Options{
		Instance: s.instances[0].Address(), AdminPasswordFile: s.adminFile, ConfigDir: s.dir, Address: "sql1",
		Partner: "sql2", TrustServerCertificate: true,
	}
}

func (s *site) makePlan(o Options) *Plan {
	s.t.Helper()
	p, err := NewPlan(s.t.Context(), o, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	return p
}

func (s *site) applyPlan(o Options) *Plan {
	s.t.Helper()
	p := s.makePlan(o)
	if _, err := p.Apply(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	return p
}

// applyEverywhere sets up the three hosts, and returns the plan of the first.
func (s *site) applyEverywhere(o Options) *Plan {
	s.t.Helper()
	first := s.applyPlan(o)
	o.Mode, o.Groups, o.Databases = first.Mode, first.Config.GroupNames(), first.Config.Databases
	o.Instance, o.Second = s.instances[1].Address(), true
	if second := s.applyPlan(o); len(second.Recipe) > 0 || second.Config.WriteLease != first.Config.WriteLease {
		s.t.Errorf("the second host has %+v", second)
	}
	o.Instance, o.LoginOnly = s.instances[2].Address(), true
	s.applyPlan(o)
	return first
}

func (s *site) admin(i *sqlservertest.Instance, text string) tsql.Rows {
	s.t.Helper()
	c := sqlserver.Default()
	c.Listen, c.User, c.PasswordFile = i.Address(), "sa", s.adminFile
	client := sqlserver.NewClient(c, i.Address())
	defer client.Close()
	rows, err := client.Admin(s.t.Context(), tsql.Statement{Text: text})
	if err != nil {
		s.t.Fatalf("on %s: %s: %v", i.Name(), text, err)
	}
	return rows
}

// runScript runs a recipe as an administrator does, paragraph by paragraph, filling in passwords and certificates. The
// hosts' names become ports of the loopback, and a shared directory replaces copying the backups.
func (s *site) runScript(script string) {
	s.t.Helper()
	values := []string{recipe.Password, "N'A-new-password-1'", "DISK = N'", "DISK = N'/shared/"}
	port := map[string]string{}
	for _, i := range s.instances {
		address := testenv.AddressFor(s.t)
		_, port[i.Name()], _ = net.SplitHostPort(address)
		values = append(values, "TCP://"+i.Name()+":5022", "TCP://"+address)
	}
	paragraphs := regexp.MustCompile(`(?m)^-- On sql(\d):\n((?:[^-\n].*\n)+)`).FindAllStringSubmatch(script, -1)
	for _, paragraph := range paragraphs {
		on := s.instances[paragraph[1][0]-'1']
		batch := strings.NewReplacer(append(values, "PORT = 5022", "PORT = "+port[on.Name()])...).Replace(paragraph[2])
		for _, row := range s.admin(on, batch) {
			values = append(values, recipe.CertificateOf(on.Name()), row["encoded"].(string))
		}
	}
}

// awaitPass waits until doctor finds nothing wrong in SQL Server. The fake has no service, so the host is left out.
func (s *site) awaitPass(p *Plan) {
	s.t.Helper()
	c := p.Config
	c.Service.Unit, c.Service.Command = "", []string{filepath.Join(s.dir, "sqlservr")}
	c.ConfigurationReplicaTLS.TrustServerCertificate = false
	if p.Mode == sqlserver.ModeAvailability {
		c.ConfigurationReplica = s.instances[2].Address()
	}
	sqlservertest.Eventually(s.t, "doctor passes", func() (bool, string) {
		checks := doctor.New(c, p.Mode, false).Examine(s.t.Context(), engine.Partner{Address: s.instances[1].Address()})
		checks = slices.DeleteFunc(checks, func(c engine.Check) bool {
			return c.Grade == engine.Good || strings.HasPrefix(c.Name, "service") || c.Name == "exclusive gate"
		})
		return len(checks) == 0, fmt.Sprintf("%+v", checks)
	})
}

// TestManualsRecipesWork requires that the manual's examples are what setup prints, and that they lead from stock
// instances to a pair that doctor accepts.
func TestManualsRecipesWork(t *testing.T) {
	for mode, c := range map[sqlserver.Mode]struct{ platform, file string }{
		sqlserver.ModeAvailability: {"Linux", "example-group.sql"},
		sqlserver.ModeMirroring:    {"Windows", "example-mirroring.sql"},
	} {
		t.Run(doctor.EngineName(mode), func(t *testing.T) {
			t.Parallel()
			example, err := os.ReadFile("../../../../deploy/sqlserver/" + c.file)
			if err != nil {
				t.Fatal(err)
			}
			s := stockSite(t, sqlservertest.Options{Platform: c.platform}, "app")
			o := s.options()
			o.Mode, o.ConfigurationReplica, o.Probe = mode, "sql3", []string{"app"}
			p := s.applyEverywhere(o)
			script := recipe.Script(p.Recipe)
			if strings.ReplaceAll(string(example), "\r", "") != script {
				t.Errorf("%s is not:\n%s", c.file, script)
			}
			s.runScript(script)
			s.awaitPass(p)
		})
	}
}

func TestStandardEditionGetsBasicGroups(t *testing.T) {
	t.Parallel()
	databases := []string{"a.b]; 'c  (d", "xds"}
	s := stockSite(t, sqlservertest.Options{Edition: "Standard", Version: "14.0.3456.2"}, databases...)
	o := s.options()
	o.ConfigurationReplica = "sql3"
	p := s.applyEverywhere(o)
	if !slices.Equal(p.Config.Groups, databases) || p.Config.WriteLease != 0 {
		t.Errorf("groups %q, write lease %v", p.Config.Groups, p.Config.WriteLease)
	}
	s.runScript(recipe.Script(p.Recipe))
	s.awaitPass(p)
}

func TestEngineIsDetected(t *testing.T) {
	t.Parallel()
	s := newSite(t, sqlservertest.Options{})
	one, two, three := s.instances[0], s.instances[1], s.instances[2]
	o := s.options()
	check := func(mode sqlserver.Mode, members ...string) *Plan {
		t.Helper()
		p := s.makePlan(o)
		if got := append(p.Config.GroupNames(), p.Config.Databases...); p.Mode != mode || !slices.Equal(got, members) ||
			len(p.Recipe) > 0 {
			t.Errorf("mode %v of %q with %d steps, want mode %v of %q", p.Mode, got, len(p.Recipe), mode, members)
		}
		return p
	}
	sqlservertest.Mirror(t, []string{"lis"}, one, two, nil, 0)
	if p := check(sqlserver.ModeMirroring, "lis"); p.Gate != "" {
		t.Errorf("a gate on Linux: %s", p.Gate)
	}
	o.Windows = true
	if p := check(sqlserver.ModeMirroring, "lis"); !strings.HasPrefix(p.Gate, "sql1:") || p.Config.Listen != one.Address() {
		t.Errorf("on Windows: gate %q, listen %q", p.Gate, p.Config.Listen)
	}
	sqlservertest.Mirror(t, []string{"xds"}, one, two, three, 0)
	check(sqlserver.ModeRescue, "lis", "xds")
	sqlservertest.Group(t, "pool", []string{"app"}, one, two, three)
	if _, err := NewPlan(t.Context(), o, nil); err == nil || !strings.Contains(err.Error(), "--engine") {
		t.Errorf("with groups and sessions: %v", err)
	}
	o.Mode = sqlserver.ModeAvailability
	if p := check(sqlserver.ModeAvailability, "pool"); p.Config.WriteLease != 0 {
		t.Errorf("write lease %v for a group without one", p.Config.WriteLease)
	}
}

func TestRepeatingNeedsNoAdministrator(t *testing.T) {
	t.Parallel()
	s := stockSite(t, sqlservertest.Options{}, "app")
	o := s.options()
	o.ConfigurationReplica, o.Probe = "sql3", []string{"app"}
	first := s.applyPlan(o)
	password, err := os.ReadFile(first.Config.PasswordFile)
	if shown := fmt.Sprint(first.Changes[0].How(), first.Changes[1].How()); err != nil ||
		strings.Contains(shown, strings.TrimSpace(string(password))) {
		t.Errorf("%v, or the password is in %s", err, shown)
	}
	if agent := first.tryAgent(t.Context()); agent.err != nil || agent.Sysadmin {
		t.Errorf("the agent's login: %+v", agent)
	}
	without := o
	without.AdminPasswordFile = ""
	if again := s.makePlan(without); len(again.Changes) > 0 || !reflect.DeepEqual(again.Recipe, first.Recipe) {
		t.Errorf("repeated: %+v", again)
	}
	for _, damage := range []string{
		"REVOKE ALTER ANY DATABASE FROM [witness-agent]", "REVOKE VIEW SERVER STATE FROM [witness-agent]",
		"ALTER LOGIN [witness-agent] DISABLE", tsql.SetPassword(DefaultLogin, "Another-password-2").Text,
	} {
		s.admin(s.instances[0], damage)
		if o.ResetPassword = false; strings.HasPrefix(damage, "ALTER LOGIN") {
			if _, err := NewPlan(t.Context(), o, nil); err == nil || !strings.Contains(err.Error(), "--reset-password") {
				t.Errorf("after %s, a login that other agents may use is changed unasked: %v", damage, err)
			}
			o.ResetPassword = true
		}
		s.applyPlan(o)
		if again := s.makePlan(without); len(again.Changes) > 0 {
			t.Errorf("after %s: %+v", damage, again.Changes)
		}
	}
}

func TestPromptedPasswordIsNotKept(t *testing.T) {
	s := stockSite(t, sqlservertest.Options{}, "app")
	o := s.options()
	o.Mode, o.AdminPasswordFile = sqlserver.ModeMirroring, ""
	asked := 0
	o.AskPassword = func(string) (string, error) { asked++; return "fake", nil }
	s.applyPlan(o)
	if _, kept := os.LookupEnv(AdminPasswordEnv); asked != 1 || kept {
		t.Errorf("asked %d times; still in the environment: %v", asked, kept)
	}
}

func TestRefusalsChangeNothing(t *testing.T) {
	t.Parallel()
	s := stockSite(t, sqlservertest.Options{}, "app")
	one := s.instances[0]
	one.Exec(t, tsql.CreateLogin("taken", "fake-Password-1", nil).Text)
	other := filepath.Join(t.TempDir(), "other")
	if err := os.WriteFile(other, []byte("fake-Password-1"), 0o600); err != nil {
		t.Fatal(err)
	}
	find := func(all ...service.Installed) func(*Options) {
		return func(o *Options) { o.Instance, o.Find = "", func() ([]service.Installed, error) { return all, nil } }
	}
	before := s.admin(one, tsql.Logins().Text)
	for want, change := range map[string]func(*Options){
		"--admin-password-file":         func(o *Options) { o.AdminPasswordFile = "" },
		"refused the login of sa":       func(o *Options) { o.AdminPasswordFile = other },
		"not a member of sysadmin":      func(o *Options) { o.AdminUser, o.AdminPasswordFile = "taken", other },
		"copy that file":                func(o *Options) { o.Second, o.Groups = true, []string{"ag1"} },
		"taken needs the same":          func(o *Options) { o.Login = "taken" },
		"the administrator's login":     func(o *Options) { o.Login, o.PasswordFile = "sa", other },
		"Express":                       func(o *Options) { o.Instance = s.instances[2].Address() },
		"no database to replicate":      func(o *Options) { o.Instance = s.instances[1].Address() },
		"no online database typo":       func(o *Options) { o.Databases = []string{"typo"} },
		"--configuration-replica":       func(o *Options) { o.ConfigurationReplica = "" },
		"--trust-server-certificate":    func(o *Options) { o.TrustServerCertificate = false },
		"set up mirroring first":        func(o *Options) { o.Mode = sqlserver.ModeRescue },
		"check that it runs":            func(o *Options) { o.Instance = testenv.AddressFor(t) },
		"no SQL Server instance":        find(),
		"A, B: choose one":              find(service.Installed{Name: "A"}, service.Installed{Name: "B"}),
		`Tcp\IPAll' TcpDynamicPorts ''`: find(service.Installed{Name: "A", Key: "Tcp", AllAddresses: true}),
	} {
		o := s.options()
		o.ConfigurationReplica = "sql3"
		change(&o)
		if _, err := NewPlan(t.Context(), o, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	files, err := os.ReadDir(s.dir)
	if after := s.admin(one, tsql.Logins().Text); len(files) > 0 || !reflect.DeepEqual(before, after) {
		t.Error(errors.Join(err, fmt.Errorf("files %v, logins %v", files, after)))
	}
}

// TestWindowsLogins is pure, because the fake has no Windows authentication.
func TestWindowsLogins(t *testing.T) {
	s := survey{Server: doctor.Server{WindowsLoginsOnly: true}}
	s.Logins = map[string]string{`nt authority\system`: "0x01"}
	p := Plan{Mode: sqlserver.ModeMirroring, Config: sqlserver.Config{User: DefaultLogin}}
	if _, err := p.loginChanges(s, agentLogin{err: os.ErrNotExist}); err == nil ||
		!strings.Contains(err.Error(), "--windows-login") {
		t.Errorf("a SQL login: %v", err)
	}
	p.Config.User, p.options.WindowsLogins = "", []string{`NT AUTHORITY\SYSTEM`, `CORP\SQL2$`}
	changes, err := p.loginChanges(s, agentLogin{})
	var got []string
	for _, c := range changes {
		got = append(got, c.How())
	}
	if want := []string{
		`ALTER SERVER ROLE [sysadmin] ADD MEMBER [NT AUTHORITY\SYSTEM]`, `CREATE LOGIN [CORP\SQL2$] FROM WINDOWS`,
		`ALTER SERVER ROLE [sysadmin] ADD MEMBER [CORP\SQL2$]`,
	}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

// TestScriptAgreesWithSetup compares the rights of create-login.sql with those that setup grants and doctor checks.
func TestScriptAgreesWithSetup(t *testing.T) {
	raw, err := os.ReadFile("../../../../deploy/sqlserver/create-login.sql")
	if err != nil {
		t.Fatal(err)
	}
	script := strings.ReplaceAll(string(raw), "\r", "")
	grant := regexp.MustCompile(`(?m)^ *((?:GRANT|ALTER SERVER ROLE) .*);$`)
	for name, mode := range map[string]sqlserver.Mode{
		"rescue": sqlserver.ModeRescue, "mirroring": sqlserver.ModeMirroring, "availability": sqlserver.ModeAvailability,
	} {
		_, block, _ := strings.Cut(script, "IF N'$(Mode)' = N'"+name+"'")
		block, _, _ = strings.Cut(block, "END;")
		if !recipe.NeedsSysadmin(mode) { // which implies what every mode gets
			common, _, _ := strings.Cut(script, "IF N'$(Mode)' = N'rescue'")
			block = common + block
		}
		var got, want []string
		for _, match := range grant.FindAllStringSubmatch(block, -1) {
			got = append(got, match[1])
		}
		for _, s := range recipe.Grants(mode, "$(Login)", nil) {
			want = append(want, s.Text)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: the script has %q, setup %q", name, got, want)
		}
	}
}
