//go:build linux

package postgres

import (
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

const controlText = `pg_control version number:            1300
Database system identifier:           7300000000000000001
Database cluster state:               shut down in recovery
Latest checkpoint location:           0/3000028
Latest checkpoint's TimeLineID:       2
Minimum recovery ending location:     0/3000148
Min recovery ending loc's timeline:   2
Backup start location:                0/0
Backup end location:                  0/0
End-of-backup record required:        no
max_connections setting:              150
max_worker_processes setting:         8
max_wal_senders setting:              10
max_prepared_xacts setting:           0
max_locks_per_xact setting:           64
wal_log_hints setting:                on
Bytes per WAL segment:                16777216
Data page checksum version:           0
`

func TestParseControl(t *testing.T) {
	c, err := parseControl(controlText)
	if err != nil {
		t.Fatal(err)
	}
	want := control{
		systemID: "7300000000000000001", state: "shut down in recovery", checkpoint: point{2, 0x3000028},
		minRecovery: point{2, 0x3000148}, rewindable: true, segmentSize: 16 << 20,
		required: [...]int{150, 8, 10, 0, 64},
	}
	if c != want || c.least() != want.minRecovery {
		t.Errorf("got %+v", c)
	}
	for from, to := range map[string]string{
		"wal_log_hints setting:                on": "wal_log_hints setting: off",
		"0/3000028": "here", "Bytes per WAL segment": "Bytes",
	} {
		c, err := parseControl(strings.ReplaceAll(controlText, from, to))
		if err == nil && c.rewindable {
			t.Errorf("%s read as %+v", to, c)
		}
	}
}

func TestReadProcess(t *testing.T) {
	p, err := process.Read(os.Getpid())
	if err != nil || p.Parent != os.Getppid() || p.Started == 0 || p.Dead() {
		t.Errorf("got %+v, %v", p, err)
	}
	if serves(os.Getpid(), "/") {
		t.Error("a test is taken for a server")
	}
}

func TestScanLines(t *testing.T) {
	rest := []byte("one\r\n 10/20 kB\rlast")
	var got []string
	for len(rest) > 0 {
		n, token, err := scanLines(rest, true)
		if err != nil {
			t.Fatal(err)
		}
		if len(token) > 0 {
			got = append(got, string(token))
		}
		rest = rest[n:]
	}
	if strings.Join(got, "|") != "one|10/20 kB|last" {
		t.Errorf("got %q", got)
	}
}
