package setup

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/doctor"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb"
	"github.com/witnessd/witnessd/agent/engine/postgres"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/test/need"
)

// newSetup is a setup on a host with databases in these directories, whose user types answers.
func newSetup(t *testing.T, answers string, dirs ...string) (*setup, *bytes.Buffer) {
	var out bytes.Buffer
	s := &setup{path: filepath.Join(t.TempDir(), "etc", "witness-agent.yaml"), host: "db1", out: &out,
		in: bufio.NewReader(strings.NewReader(answers)), interactive: answers != ""}
	s.sharedDir = SharedDir(filepath.Dir(s.path))
	s.find = func() ([]config.Instance, error) {
		var found []config.Instance
		for _, dir := range dirs {
			c := postgres.Default()
			c.DataDir, c.Listen, c.LogFile = dir, ":5433", "/var/log/pg.log"
			found = append(found, config.Instance{Engine: config.EnginePostgres, Postgres: c})
		}
		return found, nil
	}
	return s, &out
}

func (s *setup) ensureConfig() (config.Config, error) {
	c, text, err := s.planConfig(context.Background())
	if err != nil {
		return c, err
	}
	return c, s.saveConfig(c, text)
}

// TestSetupWritesNothing: neither a dry run nor a refusal leaves a file, or needs a token.
func TestSetupWritesNothing(t *testing.T) {
	for want, prepare := range map[string]func(*setup){
		"WOULD FAIL": func(s *setup) { s.dryRun, s.partner = true, "127.0.0.1" }, // There is no such directory.
		"--partner":  func(*setup) {},
	} {
		s, out := newSetup(t, "", "/pg/main")
		s.witness = []string{"w1"}
		prepare(s)
		if err := s.run(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s\n%s", err, want, out)
		}
		if _, err := os.Stat(filepath.Dir(s.path)); err == nil {
			t.Errorf("%s: the configuration's directory was created", want)
		}
	}
}

// TestSetupConfigures: setup writes the annotated file, and keeps it on a rerun.
func TestSetupConfigures(t *testing.T) {
	s, out := newSetup(t, "", "/pg/main")
	s.witness, s.address = []string{"w1", "w2:7501", "fd00::3"}, "10.0.0.1"
	if _, err := s.ensureConfig(); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(s.path)
	if err != nil {
		t.Fatal(err)
	}
	p := c.Instances[0].Postgres
	if c.Host != "db1" || strings.Join(c.Witness.Endpoints, " ") != "w1:7401 w2:7501 [fd00::3]:7401" ||
		c.Link.Advertise != "10.0.0.1:7412" || p.DataDir != "/pg/main" || p.Listen != ":5433" ||
		p.Advertise != "10.0.0.1:5433" {
		t.Errorf("wrote %+v", c)
	}
	raw, err := os.ReadFile(s.path)
	if err != nil || !bytes.Contains(raw, []byte("# The name of this host")) {
		t.Errorf("%v, or no comments:\n%s", err, raw)
	}
	edited := append(raw, "# mine\n"...)
	if err := os.WriteFile(s.path, edited, 0o600); err != nil {
		t.Fatal(err)
	}
	out.Reset()
	if _, err = s.ensureConfig(); err != nil || strings.Contains(out.String(), "ignoring") {
		t.Errorf("repeated with the same flags: %v\n%s", err, out)
	}
	s.host, s.witness = "other", []string{"w9"}
	c, err = s.ensureConfig()
	if err != nil || c.Host != "db1" || !strings.Contains(out.String(), "; ignoring --host and --witness:") {
		t.Errorf("repeated: %v, host %s\n%s", err, c.Host, out)
	}
	if now, err := os.ReadFile(s.path); err != nil || !bytes.Equal(now, edited) {
		t.Errorf("an edited file was changed: %v", err)
	}
}

// besideMariaDB has the setup find a MariaDB too, as Debian's package sets it up.
func besideMariaDB(s *setup) {
	others := s.find
	s.find = func() ([]config.Instance, error) {
		found, err := others()
		m := mariadb.Default()
		m.DataDir, m.Listen = "/var/lib/mysql", ":3306"
		return append(found, config.Instance{Engine: config.EngineMariaDB, MariaDB: m}), err
	}
}

// TestSetupConfiguresMariaDB: setup writes the annotated file of the discovered engine.
func TestSetupConfiguresMariaDB(t *testing.T) {
	s, _ := newSetup(t, "")
	s.witness = []string{"w1"}
	besideMariaDB(s)
	if _, err := s.ensureConfig(); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(s.path)
	if err != nil {
		t.Fatal(err)
	}
	m := c.Instances[0].MariaDB
	if c.Host != "db1" || c.Instances[0].Engine != config.EngineMariaDB || m.DataDir != "/var/lib/mysql" ||
		m.Listen != ":3306" || m.Advertise != "db1:3306" || m.Socket != "/run/mysqld/mysqld.sock" {
		t.Errorf("wrote %+v", c)
	}
}

// TestSetupMeansPostgres: a MariaDB of some other program beside it changes nothing, unless it is named.
func TestSetupMeansPostgres(t *testing.T) {
	for dir, want := range map[string]string{"": "/pg/main", "/var/lib/mysql": "/var/lib/mysql"} {
		s, _ := newSetup(t, "", "/pg/main")
		besideMariaDB(s)
		s.dataDir = dir
		if i, err := s.selectDatabase(t.Context()); err != nil || i.Spec().DataDir != want {
			t.Errorf("--data-dir=%s: got %s, %v; want %s", dir, i.Spec().DataDir, err, want)
		}
	}
}

// TestSetupAsks: a missing value is prompted for on a terminal; otherwise the error names its flag.
func TestSetupAsks(t *testing.T) {
	s, out := newSetup(t, "/pg/hr\nw1, w2, w3\n", "/pg/main", "/pg/hr")
	c, err := s.ensureConfig()
	if err != nil || c.Instances[0].Postgres.DataDir != "/pg/hr" || c.Witness.Endpoints[2] != "w3:7401" {
		t.Errorf("%v: %+v\n%s", err, c, out)
	}
	for flag, dirs := range map[string][]string{"--data-dir": {"/pg/main", "/pg/hr"}, "--witness": {"/pg/main"}} {
		s, _ := newSetup(t, "", dirs...)
		if _, err := s.ensureConfig(); err == nil || !cmdline.IsUsageError(err) || !strings.Contains(err.Error(), flag) {
			t.Errorf("want %s in %v", flag, err)
		}
		if _, err := os.Stat(s.path); err == nil {
			t.Errorf("a configuration was written without %s", flag)
		}
	}
	s, _ = newSetup(t, "")
	if _, err := s.ensureConfig(); err == nil ||
		!strings.Contains(err.Error(), "no PostgreSQL or MariaDB database was found") {
		t.Errorf("without a database: %v", err)
	}
}

// TestSetupCopiesTheInstanceThatIsMeant: with several in the configuration, --mirror touches none but the one that is
// named.
func TestSetupCopiesTheInstanceThatIsMeant(t *testing.T) {
	var c config.Config
	for _, dir := range []string{"/pg/main", "/pg/hr"} {
		i := config.Instance{Name: filepath.Base(dir), Engine: "postgres", Postgres: postgres.Default()}
		i.Postgres.DataDir = dir
		c.Instances = append(c.Instances, i)
	}
	for dir, want := range map[string]string{"/pg/hr/": "hr", "/pg/main": "main", "/pg/other": "", "": ""} {
		s, _ := newSetup(t, "")
		s.dataDir = dir
		i, err := s.selectMirror(c)
		if i.Name != want || (err == nil) != (want != "") || err != nil && !strings.Contains(err.Error(), "--data-dir") {
			t.Errorf("--data-dir=%s: got instance %q, %v; want %q", dir, i.Name, err, want)
		}
	}
	s, _ := newSetup(t, "")
	if i, err := s.selectMirror(config.Config{Instances: c.Instances[1:]}); err != nil || i.Name != "hr" {
		t.Errorf("the only one: got %q, %v", i.Name, err)
	}
}

// TestSetupTakesBack: a failed enrollment removes a new configuration, so that a rerun can correct it.
func TestSetupTakesBack(t *testing.T) {
	for _, before := range []bool{false, true} {
		s, out := newSetup(t, "", "/pg/main")
		s.witness = []string{"wrong"}
		c, err := s.ensureConfig()
		if err != nil {
			t.Fatal(err)
		}
		s.wrote = !before
		c.TLS.Cert = filepath.Join(t.TempDir(), "none")
		if err := s.enroll(t.Context(), c); err == nil || before == strings.Contains(out.String(), "removed again") {
			t.Errorf("without a token: %v\n%s", err, out)
		}
		if _, err := os.Stat(s.path); before != (err == nil) {
			t.Errorf("a configuration that was there before: %v; now: %v", before, err)
		}
	}
}

// TestSetupPrintsChanges: one short line for each kind of change, and the statements on request.
func TestSetupPrintsChanges(t *testing.T) {
	s, out := newSetup(t, "")
	done := []engine.Fix{{What: "grant rights", How: "grant a"}, {What: "grant rights", How: "grant b"},
		{What: "add rules", Err: os.ErrPermission}}
	s.printChanges(done)
	if want := "database: made these changes:\n  - grant rights\n  - FAILED: add rules: permission denied\n"; out.String() != want {
		t.Errorf("printed:\n%s", out)
	}
	s.verbose = true
	if s.printChanges(done); !strings.Contains(out.String(), "grant rights: grant b") {
		t.Errorf("with --verbose:\n%s", out)
	}
}

func TestSetupOfAReplica(t *testing.T) {
	s, out := newSetup(t, "")
	s.replica = true
	refused := []doctor.Finding{{Check: "main: partner", Result: doctor.Bad}}
	if err := s.printOutcome("db3", refused); err != nil || !strings.Contains(out.String(), "replica add PAIR --host db3") {
		t.Errorf("before the primary admits it: %v\n%s", err, out)
	}
	if _, err := s.vacateMirror(t.Context(), config.Config{}, "db1:5432", true); !cmdline.IsUsageError(err) {
		t.Errorf("no data directory was selected for the clone: %v", err)
	}
	s.sql.engine = "sqlserver"
	if err := s.run(t.Context()); !cmdline.IsUsageError(err) || !strings.Contains(err.Error(), "only a primary and its") {
		t.Errorf("SQL Server: %v", err)
	}
	s.mirror = true
	if err := s.run(t.Context()); !cmdline.IsUsageError(err) || !strings.Contains(err.Error(), "--mirror or --replica") {
		t.Errorf("both flags: %v", err)
	}
}

func TestDataDirAfterUpgrade(t *testing.T) {
	root := t.TempDir()
	old, moved := root+"/postgresql/15/main", root+"/postgresql/17/main"
	record := fmt.Appendf(nil, `{"phase": "finished", "from": 15, "to": 17, "configured": %q}`, old)
	s, _ := newSetup(t, "", old)
	instances, err := s.find()
	err = errors.Join(err, os.MkdirAll(moved, 0o700), os.WriteFile(moved+".upgrade-to-17.json", record, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	c := config.Config{Host: s.host, Instances: instances}
	for dir, want := range map[string]bool{old: false, moved: true} {
		s.dataDir = dir
		_, err := s.selectMirror(c)
		if conflicts := s.conflictingFlags(c); (err == nil) != want || (len(conflicts) == 0) != want {
			t.Errorf("--data-dir=%s: got %v and the conflicts %q; want a match: %t", dir, err, conflicts, want)
		}
	}
}

// TestSetupPrefersDefaultMariaDB: among several servers, only that of the default option files is taken unasked.
func TestSetupPrefersDefaultMariaDB(t *testing.T) {
	need.Program(t, "mariadbd")
	home, data := t.TempDir(), t.TempDir()
	t.Setenv("MARIADB_HOME", home)
	if err := os.WriteFile(home+"/my.cnf", []byte("[mysqld]\nsocket=s\ndatadir="+data+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for first, want := range map[string]string{data: data, "/srv/a": "/srv/b"} {
		s, _ := newSetup(t, "/srv/b\n")
		s.find = func() ([]config.Instance, error) {
			return []config.Instance{{Engine: config.EngineMariaDB, MariaDB: mariadb.Config{DataDir: first}},
				{Engine: config.EngineMariaDB, MariaDB: mariadb.Config{DataDir: "/srv/b"}}}, nil
		}
		if i, err := s.selectDatabase(t.Context()); err != nil || i.Spec().DataDir != want {
			t.Errorf("got %s, %v; want %s", i.Spec().DataDir, err, want)
		}
	}
}
