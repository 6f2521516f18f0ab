//go:build linux

package drift

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/hostdiff"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
)

func parseRules(lines ...string) []authRule {
	all := []authRule{}
	for i, line := range lines {
		words := strings.Fields(line)
		r := authRule{Type: words[0], Databases: strings.Split(words[1], ","), Users: strings.Split(words[2], ","),
			File: "/hba", Line: 10 + i}
		words = words[3:]
		if r.Type != "local" {
			r.Address, r.Mask, _ = strings.Cut(words[0], "|")
			words = words[1:]
		}
		r.Method, r.Options = words[0], words[1:]
		all = append(all, r)
	}
	return all
}

// hostPair returns two Debian hosts that differ only in their names and addresses.
func hostPair() (serves, follows Description) {
	of := func(host, address string, mirror bool) Description {
		return Description{
			Host: host, Pair: "sales", Mirror: mirror, Version: "15.4 (Debian 15.4-1)", Addresses: []string{host, address},
			Role: "witness_replication", Database: "postgres",
			Place: instance.Location{Version: "15", Cluster: "main", Config: "/etc/postgresql/15/main/postgresql.conf",
				HBA:   "/hba",
				Ident: "/ident", User: "postgres", Super: "postgres"},
			Maps: []userMap{}, Installed: []string{"plpgsql.so"}, Settings: map[string]SettingValue{},
			Collations: map[string]collation{"app": {Provider: "glibc", Locale: "C.UTF-8", Version: "2.36"}},
			Rules: parseRules("local all postgres peer", "host replication,postgres witness_replication all scram-sha-256",
				"local all all peer", "host all all 127.0.0.1|255.255.255.255 scram-sha-256"),
		}
	}
	return of("db1", "10.0.0.1", false), of("db2", "10.0.0.2", true)
}

func TestCompare(t *testing.T) {
	const app = "host app app 10.0.0.0|255.0.0.0 scram-sha-256"
	const own = "host replication,postgres witness_replication all scram-sha-256"
	set := func(d *Description, name string, v SettingValue) { d.Settings[name] = v }
	for _, tt := range []struct {
		name   string
		change func(serves, follows *Description)
		want   string // part of the only difference's text and advice, joined by " | "; "" if none
	}{
		{"nothing", func(_, _ *Description) {}, ""},
		{"an older agent that omits fields", func(s, _ *Description) { *s = Description{Host: "db1"} }, ""},
		{"a rule of the primary", func(s, _ *Description) { s.Rules = append(s.Rules, parseRules(app)...) },
			`lacks the rule "host app app 10.0.0.0/8 scram-sha-256" (line 10 on db1) ` +
				`| sed -i -e '$a\host app app 10.0.0.0/8 scram-sha-256' /hba && pg_ctlcluster 15 main reload`},
		{"inserted before a reject rule", func(s, f *Description) {
			s.Rules = append(s.Rules, parseRules(app, "host all all all reject")...)
			f.Rules = append(f.Rules, parseRules("host all all all reject")...)
		}, `-e '10i\host app app`},
		{"a rule of the mirror", func(_, f *Description) {
			f.Rules = append(f.Rules, parseRules("host all all all reject")...)
		},
			`rejects clients with the rule "host all all all reject" (line 10), which db1 does not have ` +
				`| sed -i -e '10s/^/#/' /hba`},
		{"an accepting rule of the mirror", func(_, f *Description) { f.Rules = append(f.Rules, parseRules(app)...) },
			`pg_hba.conf of db1 lacks the rule "host app app 10.0.0.0/8 scram-sha-256" (line 10 on db2) ` +
				`| on db1: sed -i -e '$a\host`},
		{"order of disjoint rules", func(s, f *Description) {
			s.Rules, f.Rules = parseRules("host all a all md5", app, own), parseRules(app, "host all a all md5", own)
		}, ""},
		{"order of overlapping rules", func(s, f *Description) {
			s.Rules, f.Rules = parseRules(own, app, "host all all all reject"), parseRules(own, "host all all all reject", app)
		}, `has "host all all all reject" before "host app app`},
		{"reordered users, duplicate rules", func(s, f *Description) {
			s.Rules = append(s.Rules, parseRules("host app a,b all md5")...)
			f.Rules = append(f.Rules, parseRules("host app b,a all md5", "host app b,a all md5")...)
		}, ""},
		{"each host allows the other", func(s, f *Description) {
			s.Rules = append(s.Rules, parseRules("host app app 10.0.0.2|255.255.255.255 trust")...)
			f.Rules = append(f.Rules, parseRules("host app app 10.0.0.1|255.255.255.255 trust")...)
		}, ""},
		{"the agent's own rules", func(s, _ *Description) {
			s.Rules = append(s.Rules, parseRules("host replication witness_replication 10.0.0.2|255.255.255.255 md5")...)
		}, ""},
		{"a secret in a rule", func(s, _ *Description) {
			s.Rules = append(s.Rules, authRule{Type: "host", Databases: []string{"a"}, Users: []string{"all"}, Address: "all",
				Method: "ldap", Options: []string{"ldapbindpasswd=0a0b0c"}, Secret: true, File: "/etc/hba", Line: 7})
		}, "copy line 7 of /etc/hba on db1 to /hba"},
		{"users' map", func(s, _ *Description) { s.Maps = []userMap{{Map: "m", System: `a'b`, User: "my user"}} },
			`pg_ident.conf of db2 lacks "m a'b \"my user\"" | printf '\n%s\n' 'm a'\''b "my user"' >> /ident && pg_ctlcluster`},
		{"users' map of the mirror", func(_, f *Description) { f.Maps = []userMap{{Map: "m", System: "a", User: "b"}} },
			`pg_ident.conf of db1 lacks "m a b" | on db1: printf`},
		{"a setting", func(s, f *Description) {
			set(s, "statement_timeout", SettingValue{Now: "0", Unit: "ms"})
			set(f, "statement_timeout", SettingValue{Now: "5000", Unit: "ms", File: "/etc/conf.d/x.conf"})
		}, "statement_timeout is 0 on db1 and 5000ms on db2 | " + hostdiff.AcceptRemedy +
			"; this command gives db2 the values of db1: pg_conftool /etc/conf.d/x.conf set " +
			"statement_timeout 0 && pg_ctlcluster 15 main reload"},
		{"a setting that one version does not have", func(s, _ *Description) {
			set(s, "transaction_timeout", SettingValue{Now: "0"})
		}, ""},
		{"a setting of ALTER SYSTEM", func(s, f *Description) {
			set(s, "search_path", SettingValue{Now: `"a", 'b'`})
			set(f, "search_path", SettingValue{Now: "public", File: "/d/postgresql.auto.conf"})
		}, `alter system set search_path =`},
		{"names of one time zone", func(s, f *Description) {
			set(s, "timezone", SettingValue{Now: "Etc/UTC"})
			set(f, "timezone", SettingValue{Now: "UTC"})
		}, ""},
		{"spellings of one date style", func(s, f *Description) {
			set(s, "datestyle", SettingValue{Now: "ISO, DMY"})
			set(f, "datestyle", SettingValue{Now: "European,iso"})
		}, ""},
		{"a variable for the archive", func(s, f *Description) {
			f.Variables = []string{"PATH", "BUCKET"}
			s.NeededVariables = neededVariables([]string{"AWS_REGION", "BUCKET", "EDITOR", "KEY", "KE"}, "put %p ${BUCKET}/$KEY")
		}, "lacks the environment variables AWS_REGION, KEY, which"},
		{"a secret setting", func(s, f *Description) {
			set(s, "app.key", SettingValue{Now: "aa", Digest: true, File: "/one"})
			set(f, "app.key", SettingValue{Now: "bb", Digest: true, File: "/two"})
		}, "app.key is not the same on db1 and db2 (its value stays on its host)"},
		{"a custom setting of the mirror", func(_, f *Description) {
			set(f, "app.key", SettingValue{Now: "bb", Digest: true})
		}, "app.key is not the same"},
		{"a setting that an older agent hides", func(s, f *Description) {
			set(s, "jit_provider", SettingValue{Now: "aa", Digest: true})
			set(f, "jit_provider", SettingValue{Now: "llvmjit"})
		}, ""},
		{"files that an older agent does not list", func(_, f *Description) {
			f.Files = map[string]string{"a.stop": "1"}
		}, ""},
		{"a dictionary", func(s, f *Description) {
			s.Files, f.Files = map[string]string{"a.stop": "1"}, map[string]string{}
			s.NeededFiles = []Library{{File: "a.stop", Of: "dictionary a"}}
		}, "db2 has no file a.stop, which dictionary a needs"},
		{"an extension that is not preloaded", func(s, f *Description) {
			s.Needs = []Library{{File: "citus.so", InDatabase: true}}
			set(s, "shared_preload_libraries", SettingValue{Now: "auto_explain, citus"})
			set(f, "shared_preload_libraries", SettingValue{Now: "auto_explain"})
		}, "so an installed extension would not be loaded"},
		{"a session's library that does not exist", func(s, f *Description) {
			set(s, "session_preload_libraries", SettingValue{})
			set(f, "session_preload_libraries", SettingValue{Now: "absent"})
		}, "so sessions would fail"},
		{"checksums", func(s, f *Description) {
			set(s, "data_checksums", SettingValue{Now: "off", ReadOnly: true})
			set(f, "data_checksums", SettingValue{Now: "on", ReadOnly: true})
		}, "data_checksums is off on db1 and on on db2, so a former primary cannot be rewound"},
		{"a setting that awaits a restart", func(s, _ *Description) {
			set(s, "ssl", SettingValue{Now: "on", Next: "off", Pending: true})
		}, "db1 needs a server restart to apply ssl | witnessctl pair restart sales"},
		{"a library of an extension", func(s, _ *Description) {
			s.Installed = append(s.Installed, "postgis-3.so")
			s.Needs = []Library{{File: "plpgsql.so", Of: "x"}, {File: "postgis-3.so", Of: "extension postgis in database gis",
				Package: "postgresql-15-postgis-3"}}
		}, "db2 has no library postgis-3.so, which extension postgis in database gis needs " +
			"| install on db2 what db1 has: apt-get install -y postgresql-15-postgis-3"},
		{"another glibc", func(_, f *Description) {
			f.Collations["app"] = collation{Provider: "glibc", Locale: "C.UTF-8", Version: "2.41"}
		}, "db1 sorts text by glibc 2.36 and db2 by 2.41 in app"},
		{"no locale", func(_, f *Description) {
			f.Collations["app"] = collation{Provider: "glibc", Locale: "de_DE.utf8", Version: "2.36", Missing: true}
		}, "db2 does not have the locale de_DE.utf8, without which no client can connect to app " +
			"| run this, then witnessctl pair restart sales: echo 'de_DE.UTF-8 UTF-8' >> /etc/locale.gen && locale-gen"},
		{"a locale that the server does not know yet", func(_, f *Description) {
			f.Collations["app"] = collation{Provider: "glibc", Locale: "de_DE.utf8", Version: "2.36", Missing: true, Made: true}
		}, "no client can connect to app | witnessctl pair restart sales"},
		{"a fault of one host", func(s, _ *Description) {
			s.Troubles = []problem{{Name: "TLS", What: "the certificate expired", Do: "renew"}}
		}, "on db1 the certificate expired | on db1: renew"},
		{"minor versions", func(s, _ *Description) { s.Version = "15.10" },
			"db1 runs PostgreSQL 15.10, db2 runs 15.4 (Debian 15.4-1) | apt-get update && apt-get install -y postgresql-15"},
		{"the higher of two", func(s, f *Description) {
			set(s, "max_connections", SettingValue{Now: "500"})
			set(f, "max_connections", SettingValue{Now: "500", Next: "100", File: "/c"})
		}, "max_connections is 500 on db1 and 100 in the files of db2, which the agent starts with the higher one, 500"},
		{"less memory", func(s, f *Description) {
			set(s, "shared_buffers", SettingValue{Now: "1048576", Unit: "8kB"})
			set(f, "shared_buffers", SettingValue{Now: "16384", Unit: "8kB"})
		}, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			serves, follows := hostPair()
			tt.change(&serves, &follows)
			found := compareHosts(serves, follows)
			var reported []string
			for _, d := range found {
				reported = append(reported, d.What+" | "+d.Advice("db2"))
			}
			if tt.want == "" && len(found) > 0 || tt.want != "" && (len(found) != 1 || !strings.Contains(reported[0], tt.want)) {
				t.Errorf("found %q, want %q", reported, tt.want)
			}
		})
	}
}

// TestLockouts: a difference is critical exactly if the mirror would refuse a client that the primary accepts.
func TestLockouts(t *testing.T) {
	const (
		wide   = "host all all 10.0.0.0|255.0.0.0 scram-sha-256"
		narrow = "host app app 10.1.0.0|255.255.0.0 scram-sha-256"
	)
	for _, tt := range []struct {
		name, primary, mirror string // rules, separated by ";"
		change                func(serves, follows *Description)
		want                  string // in the text of the critical difference; "" if there is none
	}{
		{name: "a missing rule", primary: narrow, mirror: "local all all peer",
			want: "user app to database app from 10.1.0.0"},
		{name: "a wider rule", primary: narrow, mirror: wide},
		{name: "a narrower rule", primary: wide, mirror: narrow, want: "from 10.0.0.0"},
		{name: "two halves", primary: wide,
			mirror: "host all all 10.0.0.0|255.128.0.0 md5;host all all 10.128.0.0|255.128.0.0 md5"},
		{name: "one half", primary: wide, mirror: "host all all 10.0.0.0|255.128.0.0 md5", want: "from 10.128.0.0"},
		{name: "a rejected subnet", primary: wide, mirror: "host all bob 10.9.0.0|255.255.0.0 reject;" + wide,
			want: "user bob"},
		{name: "a final reject", primary: wide, mirror: wide + ";host all all all reject"},
		{name: "a reject of the primary", primary: "host all bob all reject;" + wide, mirror: wide},
		{name: "a rule that never applies", primary: wide + ";host app app 10.1.0.0|255.255.0.0 trust", mirror: wide},
		{name: "TLS only", primary: "host all all all md5", mirror: "hostssl all all all md5", want: "without TLS"},
		{name: "TLS optional", primary: "hostssl all all all md5 clientcert=verify-ca", mirror: "host all all all md5"},
		{name: "a client certificate", primary: "hostssl all all all md5",
			mirror: "hostssl all all all md5 clientcert=verify-ca", want: "(any)"},
		{name: "a password for trust", primary: "host all all all trust", mirror: "host all all all md5", want: "(any)"},
		{name: "SCRAM for md5", primary: "host all all all md5", mirror: "host all all all scram-sha-256"},
		{name: "SCRAM for md5 hashes", primary: "host all all all md5", mirror: "host all all all scram-sha-256",
			change: func(s, _ *Description) { s.MD5Passwords = true }, want: "(any)"},
		{name: "another standby", primary: "host replication barman all md5", mirror: "host all all all md5", want: "barman"},
		{name: "IPv6", primary: "host all all all md5", mirror: "host all all 0.0.0.0|0.0.0.0 md5", want: "from ::"},
		{name: "a host name", primary: "host all +staff app.example md5", mirror: "host all all 0.0.0.0|0.0.0.0 md5"},
		{name: "not reloaded", primary: wide, mirror: wide,
			change: func(_, f *Description) { f.LoadedRules = parseRules(narrow) }, want: "would refuse"},
		{name: "not reloaded on the primary", primary: wide, mirror: narrow,
			change: func(s, _ *Description) { s.LoadedRules = parseRules(narrow) }},
		{name: "TLS off", primary: wide, mirror: wide, want: "ssl is on", change: func(s, f *Description) {
			s.Settings["ssl"], f.Settings["ssl"] = SettingValue{Now: "on"}, SettingValue{Now: "off"}
		}},
		{name: "TLS by the agent", primary: "hostssl all all all md5", mirror: "hostnossl all all all md5", want: "would refuse",
			change: func(s, f *Description) {
				s.Settings["ssl"], f.Settings["ssl"] = SettingValue{Now: "off", ByAgent: true}, SettingValue{Now: "off"}
			}},
		{name: "a map in use", primary: "local all all peer map=m", mirror: "local all all peer map=m", want: "pg_ident.conf",
			change: func(s, _ *Description) { s.Maps = []userMap{{Map: "m", System: "a", User: "b"}} }},
		{name: "an unused map", primary: wide, mirror: wide,
			change: func(s, _ *Description) { s.Maps = []userMap{{Map: "m", System: "a", User: "b"}} }},
	} {
		serves, follows := hostPair()
		serves.Rules, follows.Rules = parseRules(strings.Split(tt.primary, ";")...),
			parseRules(strings.Split(tt.mirror, ";")...)
		if tt.change != nil {
			tt.change(&serves, &follows)
		}
		found := slices.DeleteFunc(compareHosts(serves, follows), func(d Difference) bool { return d.Code != "clients_locked_out" })
		if tt.want == "" && len(found) > 0 ||
			tt.want != "" && (len(found) != 1 || !strings.Contains(found[0].What, tt.want) || found[0].command == "") {
			t.Errorf("%s: found %+v, want %q", tt.name, found, tt.want)
		}
	}
}

// TestGeneratedCertificate: ssl is on in a server with the agent's certificate, so only the certificate differs.
func TestGeneratedCertificate(t *testing.T) {
	own, agent := SettingValue{Now: "on"}, SettingValue{Now: "off", ByAgent: true}
	for _, tt := range []struct {
		primary, mirror SettingValue
		want            string // the start of the code and text of the only difference
	}{
		{own, agent, "clients_locked_out ssl_cert_file is your certificate on "},
		{agent, own, "setting_differs ssl_cert_file is an automatic certificate on "},
	} {
		serves, follows := hostPair()
		serves.Settings["ssl"], follows.Settings["ssl"] = tt.primary, tt.mirror
		found := compareFacts(serves, follows)
		if len(found) != 1 || !strings.HasPrefix(found[0].Code+" "+found[0].What, tt.want) || found[0].command != "" {
			t.Errorf("found %+v, want %q and no command", found, tt.want)
		}
	}
}

// TestFixRules checks that running the printed commands in a shell removes the difference, for arbitrary rules
// and names.
func TestFixRules(t *testing.T) {
	random := rand.New(rand.NewPCG(15, 3)) // The same rules in each run.
	universe := map[string]authRule{}
	var texts []string
	for _, user := range []string{"a", `o'k`, `a\b`, "$HOME", "`id`", `q"q`, "ü", "%s", "my user", "all"} {
		for _, method := range []string{"md5", "trust", "reject"} {
			r := authRule{Type: "host", Databases: []string{"all"}, Users: []string{user}, Address: "all", Method: method}
			universe[r.String()], texts = r, append(texts, r.String())
		}
	}
	for range 25 {
		dir := t.TempDir()
		serves, follows := hostPair()
		for _, d := range []*Description{&serves, &follows} {
			d.Place.HBA = filepath.Join(dir, "pg hba.conf of "+d.Host)
			lines := []string{"# comment"}
			for _, i := range random.Perm(len(texts))[:random.IntN(8)] {
				lines = append(lines, texts[i])
			}
			check(t, os.WriteFile(d.Place.HBA, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
		}
		read := func(d *Description) {
			text, err := os.ReadFile(d.Place.HBA)
			check(t, err)
			d.Rules = []authRule{}
			for i, line := range strings.Split(string(text), "\n") {
				r, known := universe[line]
				if !known && line != "" && !strings.HasPrefix(line, "#") {
					t.Fatalf("line %q", line)
				}
				if r.File, r.Line = d.Place.HBA, i+1; known {
					d.Rules = append(d.Rules, r)
				}
			}
		}
		var commands []string
		for round := 0; ; round++ {
			read(&serves)
			read(&follows)
			found := compareRules(serves, follows)
			if len(found) == 0 {
				break
			}
			if round == 3 {
				t.Fatalf("%+v after %q", found, commands)
			}
			for _, d := range found {
				do := strings.ReplaceAll(d.command, " && pg_ctlcluster 15 main reload", "")
				commands = append(commands, do)
				if out, err := exec.CommandContext(t.Context(), "sh", "-c", do).CombinedOutput(); err != nil {
					t.Fatalf("%s: %v: %s", do, err, out)
				}
			}
		}
	}
}

func TestCanonical(t *testing.T) {
	for _, tt := range []struct{ value, kind, unit, want string }{
		{"30s", "integer", "ms", "30000"}, {"30", "integer", "ms", "30"}, {"2min", "integer", "s", "120"},
		{"1GB", "integer", "8kB", "131072"}, {"128 MB", "integer", "8kB", "16384"}, {"YES", "bool", "", "on"},
		{"0", "bool", "", "off"},
		{"local", "enum", "", "local"}, {"", "integer", "ms", ""}, {"0.5min", "real", "ms", "30000"},
	} {
		if got := canonicalValue(tt.value, tt.kind, tt.unit); got != tt.want {
			t.Errorf("%q in %q is %q, want %q", tt.value, tt.unit, got, tt.want)
		}
	}
}

// TestDifferenceWarnings checks that differences beyond the limit are counted, and that a missing or invalid
// description yields none.
func TestDifferenceWarnings(t *testing.T) {
	serves, follows := hostPair()
	for i := range 400 {
		name := "setting_" + strconv.Itoa(i)
		serves.Settings[name], follows.Settings[name] = SettingValue{Now: "a"}, SettingValue{Now: "b"}
		serves.Troubles = append(serves.Troubles, problem{Name: name})
	}
	if found := compareFacts(serves, follows); len(found) != 1 || !strings.Contains(found[0].What, "setting_399 is a") {
		t.Errorf("got %+v, want one difference with all settings", found)
	}
	text, err := encodeDescription(serves)
	check(t, err)
	partner := engine.Partner{Pair: "sales", Self: "db2", Host: "db1", Description: text}
	follows.Rules = follows.Rules[:3]
	reported := asWarnings(FindDifferences(follows, partner), partner)
	if len(reported) != 1+maxDifferences+1 ||
		!strings.HasSuffix(reported[len(reported)-1].Text, "more, which witness-agent doctor lists") {
		t.Fatalf("%+v", reported)
	}
	for i, w := range reported {
		if !strings.HasPrefix(w.Text, "differs from db1: ") || w.NotReady ||
			(w.Severity == engine.SeverityCritical) != (i == 0) {
			t.Errorf("warning %d: %+v", i, w)
		}
	}
	follows.Rules = serves.Rules
	for _, text := range []string{"", "{", `{"settings": 7}`, "{}", "null"} {
		partner.Description = json.RawMessage(text)
		if found := FindDifferences(follows, partner); len(found) > 0 {
			t.Errorf("%q: %+v", text, found)
		}
	}
}

// TestRulesToCopy checks that the primary's rules cannot lock the agents out of a new mirror, and that a withheld
// rule admits no client.
func TestRulesToCopy(t *testing.T) {
	serves, follows := hostPair()
	if got := rulesToCopy(serves, follows); got != nil {
		t.Errorf("equal hosts: %q", got)
	}
	serves.Rules = parseRules("local all all md5", "host a all all ldap ldapbindpasswd=0a0b0c", "host all all all trust",
		"host b b all md5")
	serves.Rules[1].Secret, serves.Rules[3].Shared = true, true
	want := []string{
		"host postgres,replication witness_replication all scram-sha-256", "local all postgres peer", "local all all md5",
		"host a all all reject # holds a secret on the primary: copy its line 11 by hand", "host all all all trust",
	}
	if got := rulesToCopy(serves, follows); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
