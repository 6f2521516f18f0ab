package config_test

import (
	"encoding/binary"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine/demo"
	"github.com/witnessd/witnessd/agent/engine/mariadb"
	"github.com/witnessd/witnessd/agent/engine/postgres"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/routing/pooler"
)

// The annotated example documents the defaults, so it must match them except for site-specific keys.
func TestExampleIsTheDefaults(t *testing.T) {
	raw, err := os.ReadFile("../../deploy/config/witness-agent.yaml")
	if err != nil {
		t.Fatal(err)
	}
	got, err := config.Parse(raw)
	if err != nil {
		t.Fatal(err)
	}
	want := config.Default()
	want.Host = "db1"
	want.Witness.Endpoints = []string{"witness1:7401", "witness2:7401", "witness3:7401"}
	want.Link.Advertise = "db1:7412"
	pg := postgres.Default()
	pg.DataDir, pg.Listen = "/var/lib/postgresql/15/main", "db1:5432"
	want.Instances = []config.Instance{{
		Name: "main", Engine: "postgres", Gate: config.DefaultGate(), PgBouncer: pooler.Default(), Postgres: pg,
		Demo: demo.Default(),
	}}
	gotText, err := got.Print()
	if err != nil {
		t.Fatal(err)
	}
	wantText, err := want.Print()
	if err != nil {
		t.Fatal(err)
	}
	if normalizeMaps(gotText) != normalizeMaps(wantText) {
		t.Errorf("example means\n%s\ndefaults are\n%s", gotText, wantText)
	}
}

// TestExampleForSQLServer does the same for the sqlserver section.
func TestExampleForSQLServer(t *testing.T) {
	raw, err := os.ReadFile("../../deploy/config/witness-agent-sqlserver.yaml")
	if err != nil {
		t.Fatal(err)
	}
	got, err := config.Parse(raw)
	if err != nil {
		t.Fatal(err)
	}
	want := sqlserver.Default()
	want.Listen, want.Advertise = "127.0.0.1:1433", "sql1:1433"
	want.User, want.PasswordFile = "witness-agent", "/etc/witnessd/sqlserver.password"
	want.Databases = []string{"xds", "lis", "rtcab", "rtcxds", "rtcshared", "rgsconfig", "rgsdyn", "cpsdyn"}
	want.Service.WindowsService = "MSSQLSERVER"
	gotText, wantText := fmt.Sprintf("%+v", got.Instances[0].SQLServer), fmt.Sprintf("%+v", want)
	if gotText != wantText {
		t.Errorf("example means\n%s\ndefaults are\n%s", gotText, wantText)
	}
	for key := range yamlKeys(reflect.TypeFor[sqlserver.Config]()) {
		if !strings.Contains(string(raw), key+":") {
			t.Errorf("the example does not show %s", key)
		}
	}
}

// TestExampleForMariaDB does the same for the mariadb section.
func TestExampleForMariaDB(t *testing.T) {
	raw, err := os.ReadFile("../../deploy/config/witness-agent-mariadb.yaml")
	if err != nil {
		t.Fatal(err)
	}
	got, err := config.Parse(raw)
	if err != nil {
		t.Fatal(err)
	}
	want := mariadb.Default()
	want.DataDir, want.Listen = "/var/lib/mysql", "db1:3306"
	gotText, wantText := fmt.Sprintf("%+v", got.Instances[0].MariaDB), fmt.Sprintf("%+v", want)
	if gotText != wantText {
		t.Errorf("example means\n%s\ndefaults are\n%s", gotText, wantText)
	}
	for key := range yamlKeys(reflect.TypeFor[mariadb.Config]()) {
		if !strings.Contains(string(raw), key+":") {
			t.Errorf("the example does not show %s", key)
		}
	}
}

// TestExampleForDemo: the commented-out section is valid, has every key and matches the defaults.
func TestExampleForDemo(t *testing.T) {
	raw, err := os.ReadFile("../../deploy/config/witness-agent.yaml")
	if err != nil {
		t.Fatal(err)
	}
	before, section, found := strings.Cut(string(raw), "  # - name: try\n")
	if !found {
		t.Fatal("the example shows no instance of demo")
	}
	section = strings.ReplaceAll("\n  # - name: try\n"+section, "\n  # ", "\n  ")
	got, err := config.Parse([]byte(before + section))
	if err != nil {
		t.Fatal(err)
	}
	want := demo.Default()
	want.DataDir = "/var/lib/demodb"
	if got.Instances[1].Demo != want {
		t.Errorf("example means\n%+v\ndefaults are\n%+v", got.Instances[1].Demo, want)
	}
	for key := range yamlKeys(reflect.TypeFor[demo.Config]()) {
		if !strings.Contains(section, key+":") {
			t.Errorf("the example does not show %s", key)
		}
	}
}

// TestTyped: a file saved by PowerShell, with enum values in any case, parses the same.
func TestTyped(t *testing.T) {
	const text = `
host: db1
witness: {endpoints: ["w1:7401"]}
link: {advertise: "db1:7412"}
log: {level: info, format: json}
fence: {level: gate, mirror_reads: false}
hooks: [{on: [primary, fenced], command: [/bin/true]}]
instances:
- {name: main, engine: demo, demo: {data_dir: /srv/demo}}
- name: sql
  engine: sqlserver-mirroring
  sqlserver: {listen: "db1:1433", user: a, password_env: P, encrypt: strict, policy: strict, service: {unit: x.service}}
- {name: maria, engine: mariadb, mariadb: {listen: "db1:3306", data_dir: /srv/maria, mirror_sync: disk}}
`
	typed := strings.NewReplacer("level: info", "level: INFO", "json", "' Json '", "level: gate", "level: Gate",
		"false", "FALSE", "[primary, fenced]", "[Primary, FENCED]", "engine: demo", "engine: Demo",
		"sqlserver-mirroring", "SQLServer-Mirroring", "encrypt: strict, policy: strict", "encrypt: Strict, policy: STRICT",
		"engine: mariadb", "engine: MariaDB", "mirror_sync: disk", "mirror_sync: DISK", "\n", "\r\n").Replace(text)
	saved := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(typed)) {
		saved = binary.LittleEndian.AppendUint16(saved, unit)
	}
	want, err := config.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "witness-agent.yaml")
	if err := os.WriteFile(path, saved, 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := config.Load(path)
	got.File = want.File
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v\nwant %+v", got, err, want)
	}
}

// yamlKeys returns a section's keys, including nested ones.
func yamlKeys(of reflect.Type) iter.Seq[string] {
	return func(yield func(string) bool) {
		for field := range of.Fields() {
			key, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
			if key == "-" {
				continue
			}
			if !yield(key) {
				return
			}
			if field.Type.Kind() == reflect.Struct {
				for inner := range yamlKeys(field.Type) {
					if !yield(inner) {
						return
					}
				}
			}
		}
	}
}

// normalizeMaps folds the two ways of writing an empty map.
func normalizeMaps(s string) string { return strings.ReplaceAll(s, ": null", ": {}") }

func TestBadConfigurations(t *testing.T) {
	const good = `
host: db1
witness: {endpoints: ["w1:7401"]}
link: {advertise: "db1:7412"}
instances: [{name: main, engine: demo, demo: {data_dir: /srv/demo}}]
`
	if _, err := config.Parse([]byte(good)); err != nil {
		t.Fatalf("valid configuration: %v", err)
	}
	for name, c := range map[string]struct{ change, with, want string }{
		"unknown key":           {"host: db1", "host: db1\nhots: db2", "did you mean host?"},
		"typographic quotes":    {"host: db1", "host: “db1”", "[2:7] the typographic quote “"},
		"unknown key of engine": {"data_dir: /srv/demo", "data_dir: /srv/demo, data: x", "[5:"},
		"no host":               {"host: db1", "", "host must be set"},
		"no witness":            {`["w1:7401"]`, "[]", "witness.endpoints must list the witness nodes"},
		"endpoint without host": {"w1:7401", "7401", `"7401" must be host:port`},
		"unreachable link":      {`"db1:7412"`, `":7412"`, "link.advertise"},
		"engine unknown": {
			"engine: demo", "engine: oracle", "must be one of postgres, mariadb, sqlserver-mirroring",
		},
		"relative data directory": {"/srv/demo", "srv/demo", "data_dir"},
		"two servers at one socket": {
			"instances: [", "instances: [{name: a, engine: mariadb, mariadb: {data_dir: /srv/a, listen: 'db1:3306'}}, " +
				"{name: b, engine: mariadb, mariadb: {data_dir: /srv/b, listen: 'db1:3307'}}, ", "is that of instance a",
		},
		"another engine's section": {
			"engine: demo, demo: {data_dir: /srv/demo}", "engine: mariadb, postgres: {data_dir: /srv/db, listen: 'db1:3306'}",
			"called postgres, and the engine mariadb",
		},
		"instance twice": {
			"instances: [", "instances: [{name: main, engine: demo, demo: {data_dir: /srv/x}}, ",
			`name "main" is used twice`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			text := strings.Replace(good, c.change, c.with, 1)
			if text == good {
				t.Fatal("the case changes nothing")
			}
			_, err := config.Parse([]byte(text))
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q in it", err, c.want)
			}
		})
	}
}
