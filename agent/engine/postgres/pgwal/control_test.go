//go:build linux

package pgwal

import (
	"strings"
	"testing"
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
	c, err := ParseControl(controlText)
	if err != nil {
		t.Fatal(err)
	}
	want := Control{
		SystemID: "7300000000000000001", State: "shut down in recovery", Checkpoint: Point{2, 0x3000028},
		MinRecovery: Point{2, 0x3000148}, Rewindable: true, SegmentSize: 16 << 20,
		Required: [...]int{150, 8, 10, 0, 64},
	}
	if c != want || c.Least() != want.MinRecovery {
		t.Errorf("got %+v", c)
	}
	for from, to := range map[string]string{
		"wal_log_hints setting:                on": "wal_log_hints setting: off",
		"0/3000028": "here", "Bytes per WAL segment": "Bytes",
		"Backup end location:                  0/0": "WAL block size: 16384",
	} {
		c, err := ParseControl(strings.ReplaceAll(controlText, from, to))
		if err == nil && c.Rewindable {
			t.Errorf("%s read as %+v", to, c)
		}
	}
}
