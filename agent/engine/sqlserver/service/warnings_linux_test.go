package service

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// readUnits reads units that are given as "Key=value;Key=value". They are loaded and inactive by default.
func readUnits(units map[string]string) unitReader {
	return func(name string) (map[string]string, error) {
		text, ok := units[name]
		if !ok {
			return nil, errors.New("no answer")
		}
		values := map[string]string{"LoadState": "loaded", "ActiveState": "inactive"}
		for pair := range strings.SplitSeq(text, ";") {
			key, value, _ := strings.Cut(pair, "=")
			values[key] = value
		}
		return values, nil
	}
}

func TestUnitWarnings(t *testing.T) {
	const disable = "service_started_by_other systemctl disable --now "
	for own, want := range map[string]string{
		"Restart=no;UnitFileState=disabled":                "",
		"UnitFileState=enabled;WantedBy=multi-user.target": "service_starts_at_boot systemctl disable db",
		"UnitFileState=enabled-runtime":                    "service_starts_at_boot systemctl disable --runtime db",
		"RequiredBy=app;BoundBy=app":                       disable + "app",
		"UpheldBy=app":                                     disable + "app",
		"OnFailureOf=app":                                  disable + "app",
		`TriggeredBy=a\x2db.socket`:                        disable + `'a\x2db.socket'`,
		"WantedBy=backup":                                  disable + "backup backup.timer",
		"WantedBy=idle masked":                             "",
		"WantedBy=multi-user.target":                       "service_started_by_other systemctl edit --full multi-user.target",
		"WantedBy=witness-agent.service":                   "service_started_by_other systemctl edit --full witness-agent.service",
		"LoadState=not-found":                              "error",
		"WantedBy=unreadable":                              "error",
	} {
		t.Run(own, func(t *testing.T) {
			list, err := unitWarnings("db", readUnits(map[string]string{
				"db": own, "app": "UnitFileState=enabled;WantedBy=multi-user.target", `a\x2db.socket`: "ActiveState=active",
				"backup": "TriggeredBy=backup.timer", "backup.timer": "ActiveState=active", "idle": "WantedBy=idle db",
				"masked": "LoadState=masked;WantedBy=app", "multi-user.target": "ActiveState=active",
				"witness-agent.service": "ActiveState=active",
			}))
			switch {
			case (err != nil) != (want == "error"):
				t.Errorf("error: %v", err)
			case want == "" || want == "error":
				expectFixes(t, list)
			default:
				expectFixes(t, list, want)
			}
		})
	}
}

func TestPacemakerWarnings(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(wantErr bool, want ...string) {
		t.Helper()
		list, err := pacemakerWarnings(timeoutContext(t), filepath.Join(dir, "cib.xml"), packagedUnit)
		if (err != nil) != wantErr {
			t.Errorf("error: %v", err)
		}
		expectFixes(t, list, want...)
	}
	write("systemctl", "#!/bin/sh\necho ActiveState=active\n")
	expect(false)
	write("cib.xml", `<cib><configuration><resources>
		<clone id="c"><primitive id="ag1" class="ocf" provider="mssql" type="ag"/></clone>
		<primitive id="ip" class="ocf" provider="heartbeat" type="IPaddr2"/>
		<primitive id="sql" class="systemd" type="mssql-server"/></resources></configuration></cib>`)
	expect(false, "service_cluster_manager pcs resource delete ag1", "service_cluster_manager pcs resource delete sql")
	write("cib.xml", "<cib><")
	expect(true)
	write("systemctl", "#!/bin/sh\necho ActiveState=inactive\n")
	expect(false)
}
