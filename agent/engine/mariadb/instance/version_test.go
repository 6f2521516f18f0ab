//go:build linux

package instance

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
)

func TestVersions(t *testing.T) {
	for _, c := range []struct {
		text, allowed string
		want          bool
	}{
		{"mariadbd  Ver 10.11.19-MariaDB-0+deb12u1 for debian-linux-gnu", "", true},
		{"mariadb-backup based on MariaDB server 11.8.2-MariaDB Linux", "", true},
		{"11.4.5-MariaDB", "", true}, {"11.8.2-MariaDB", "12.3", true}, {"12.3.2-MariaDB", "12.3", true},
		{"10.11.10-MariaDB", "", false}, {"11.4.4-MariaDB", "", false}, {"11.2.5-MariaDB", "", false},
		{"8.0.36", "", false}, {"12.0.1-MariaDB", "", false}, {"13.0.1-MariaDB", "12.3", false},
		{"10.6.20-MariaDB", "10.6", false}, {"10.11.10-MariaDB", "10.11", false}, // Known to be unsafe.
	} {
		in := &Instance{cfg: conf.Config{AllowUntestedVersion: c.allowed}}
		if _, err := in.CheckVersion(c.text); (err == nil) != c.want {
			t.Errorf("%s with %q allowed: got %v, want it supported: %v", c.text, c.allowed, err, c.want)
		}
	}
}

func TestBinlogInEngineIsRefused(t *testing.T) {
	in := &Instance{cfg: conf.Config{AllowUntestedVersion: "12.3"}}
	if err := in.CheckSupported(Version{12, 3, 2}, nil); err != nil {
		t.Errorf("without the option: %v", err)
	}
	err := in.CheckSupported(Version{12, 3, 2}, conf.ParseOptions("--loose-binlog-storage-engine=innodb\n"))
	if err == nil || !strings.Contains(err.Error(), "binlog_storage_engine") {
		t.Errorf("got %v, want a refusal that names the option", err)
	}
}
