package doctor

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/testenv"
)

const (
	login    = "witness-agent"
	password = "Test-password-1"
	// awkward is a name that breaks any statement which does not quote it.
	awkward = "a.b]; 'c  (d,"
)

// site is three fake instances, sql1 to sql3, and the examiner of sql1. Its host is a healthy Linux host.
type site struct {
	*Examiner
	t               *testing.T
	one, two, three *sqlservertest.Instance
	partner         engine.Partner
	service         serviceFacts
	installed       []service.Installed
	kernel          string
}

// newSite starts the instances with the agent's login. change may adjust the options of each.
func newSite(t *testing.T, mode sqlserver.Mode, change func(*sqlservertest.Options)) *site {
	t.Helper()
	s := &site{t: t, service: serviceFacts{running: true, pid: 7}, kernel: "6.1.0"}
	backups := t.TempDir()
	for n, into := range []**sqlservertest.Instance{&s.one, &s.two, &s.three} {
		o := sqlservertest.Options{Name: fmt.Sprint("sql", n+1), Ping: 50 * time.Millisecond, BackupDir: backups}
		if mode != sqlserver.ModeAvailability {
			o.Platform = "Windows"
		}
		if n == 2 {
			o.Edition, o.EndpointRole = "Express", "WITNESS"
		}
		if change != nil {
			change(&o)
		}
		*into = sqlservertest.Start(t, o)
		run(t, *into, append([]tsql.Statement{tsql.CreateLogin(login, password, recipe.SID(login))},
			recipe.Grants(mode, login, nil)...)...)
	}
	c := sqlserver.Default()
	c.Listen, c.User, c.PasswordFile = s.one.Address(), login, filepath.Join(t.TempDir(), "password")
	c.Service.Unit = service.Unit
	if err := os.WriteFile(c.PasswordFile, []byte(password), 0o600); err != nil {
		t.Fatal(err)
	}
	s.Examiner, s.partner = New(c, mode, false), engine.Partner{Address: s.two.Address()}
	s.system = system{
		findInstalled:  func() ([]service.Installed, error) { return s.installed, nil },
		inspectService: func(context.Context, service.Config) serviceFacts { return s.service },
		kernel:         func() string { return s.kernel },
	}
	return s
}

// groupSite creates the group ag with the database app.
func groupSite(t *testing.T) *site {
	t.Helper()
	s := newSite(t, sqlserver.ModeAvailability, nil)
	sqlservertest.Group(t, "ag", []string{"app"}, s.one, s.two, s.three)
	s.config.Group, s.config.ConfigurationReplica = "ag", s.three.Address()
	return s
}

// mirroredSite creates the mirrored database app; in the rescue mode sql3 is its witness.
func mirroredSite(t *testing.T, mode sqlserver.Mode) *site {
	t.Helper()
	s := newSite(t, mode, nil)
	var witness *sqlservertest.Instance
	if mode == sqlserver.ModeRescue {
		witness = s.three
		s.config.Rescue.Witness, s.config.Rescue.Spares = witness.Endpoint(), []string{s.two.Endpoint()}
	}
	sqlservertest.Mirror(t, []string{"app"}, s.one, s.two, witness, 0)
	s.config.Databases = []string{"app"}
	return s
}

func run(t *testing.T, on *sqlservertest.Instance, statements ...tsql.Statement) {
	t.Helper()
	for _, s := range statements {
		on.Exec(t, s.Text)
	}
}

// await examines until the checks are as wanted: replication takes a moment to show a change.
func (s *site) await(what string, wanted func([]engine.Check) bool) (checks []engine.Check) {
	s.t.Helper()
	sqlservertest.Eventually(s.t, what, func() (bool, string) {
		checks = s.Examine(s.t.Context(), s.partner)
		var failed []string
		for _, c := range checks {
			if c.Grade != engine.Good {
				failed = append(failed, fmt.Sprintf("\n%s %s: %s -> %s", c.Name, c.Grade, c.Detail, c.Do))
			}
			if (c.Grade == engine.Good) != (c.Do == "") || strings.Contains(c.Detail+c.Do, password) {
				s.t.Fatalf("a failure lacks its remedy, or the password is shown: %+v", c)
			}
		}
		return wanted(checks), strings.Join(failed, "")
	})
	return checks
}

// awaitPass waits until every check is good.
func (s *site) awaitPass() {
	s.t.Helper()
	s.await("every check passes", func(checks []engine.Check) bool {
		return !slices.ContainsFunc(checks, func(c engine.Check) bool { return c.Grade != engine.Good })
	})
}

// awaitFinding waits for a check with a name and a grade whose detail or remedy has a text.
func (s *site) awaitFinding(name string, grade engine.Grade, text string) engine.Check {
	s.t.Helper()
	is := func(c engine.Check) bool {
		return c.Name == name && c.Grade == grade && strings.Contains(c.Detail+"\n"+c.Do, text)
	}
	checks := s.await(fmt.Sprintf("%q is %s with %q", name, grade, text), func(checks []engine.Check) bool {
		return slices.ContainsFunc(checks, is)
	})
	return checks[slices.IndexFunc(checks, is)]
}

// applyRemedy runs the T-SQL of a remedy as printed, on the instances that it names.
func (s *site) applyRemedy(c engine.Check) {
	s.t.Helper()
	lines := regexp.MustCompile(`(?m)^on (\S+): (.*)$`).FindAllStringSubmatch(c.Do, -1)
	if len(lines) == 0 {
		s.t.Fatalf("the remedy of %q has no T-SQL: %s", c.Name, c.Do)
	}
	// Copying the backups to the other host is the one step that is not T-SQL; a shared directory replaces it.
	values := []string{recipe.Password, "N'" + password + "'", "DISK = N'", "DISK = N'/shared/"}
	for _, line := range lines {
		statement := strings.NewReplacer(values...).Replace(line[2])
		if strings.Contains(statement, "PORT = 5022") {
			_, port, _ := net.SplitHostPort(testenv.AddressFor(s.t))
			statement = strings.Replace(statement, "5022", port, 1)
		}
		instances := []*sqlservertest.Instance{s.one, s.two, s.three}
		at := slices.IndexFunc(instances, func(i *sqlservertest.Instance) bool {
			return i.Name() == line[1] || i.Address() == line[1]
		})
		if at < 0 {
			s.t.Fatalf("the remedy of %q names no instance: %s", c.Name, line[0])
		}
		if !strings.HasPrefix(statement, "SELECT") {
			instances[at].Exec(s.t, statement)
			continue
		}
		var certificate string
		if err := instances[at].DB(s.t, "master").QueryRowContext(s.t.Context(), statement).Scan(&certificate); err != nil {
			s.t.Fatal(err)
		}
		values = append(values, recipe.CertificateOf(line[1]), certificate)
	}
}
