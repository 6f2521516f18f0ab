package state

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

func TestEpochFileRoundTrip(t *testing.T) {
	f := EpochFile{path: filepath.Join(t.TempDir(), "main.epoch")}
	if _, known, err := f.Load(); known || err != nil {
		t.Fatalf("no file: known %v, error %v", known, err)
	}
	want := lease.File{
		Pair: "id", Name: "payroll", Epoch: 7, Primary: "db1", Mirror: "db2", Revision: 40, Longest: 3 * time.Second,
		Released: 6, ReleasedEverything: true,
		Timing: lease.Timing{Heartbeat: 1, Lease: 2, Guard: 3, MirrorTimeout: 4},
		Peer:   lease.Peer{Host: "db2", Instance: "main", LinkAddress: "db2:1", ServiceAddress: "db2:2", SystemID: "x"},
	}
	for range 2 {
		if err := f.Save(want); err != nil {
			t.Fatal(err)
		}
	}
	got, known, err := f.Load()
	if err != nil || !known || got != want {
		t.Fatalf("got %+v, known %v, error %v", got, known, err)
	}
	if err := f.Remove(); err != nil {
		t.Fatal(err)
	}
	if _, known, _ := f.Load(); known {
		t.Error("file is still there")
	}
}

// A corrupt file is never treated as missing, or the agent would forget which epochs it has released.
func TestDamagedEpochFile(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"empty":     func([]byte) []byte { return nil },
		"truncated": func(b []byte) []byte { return b[:len(b)/2] },
		"changed":   func(b []byte) []byte { return []byte(strings.Replace(string(b), `"epoch":7`, `"epoch":5`, 1)) },
		"newer":     func(b []byte) []byte { return []byte(strings.Replace(string(b), `"format":1`, `"format":3`, 1)) },
	} {
		t.Run(name, func(t *testing.T) {
			f := EpochFile{path: filepath.Join(t.TempDir(), "main.epoch")}
			if err := f.Save(lease.File{Pair: "id", Epoch: 7}); err != nil {
				t.Fatal(err)
			}
			raw, err := os.ReadFile(f.path)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(f.path, damage(raw), 0o600); err != nil {
				t.Fatal(err)
			}
			if _, _, err := f.Load(); err == nil {
				t.Error("no error")
			}
		})
	}
}

func TestMarkIsVoidInAnotherBoot(t *testing.T) {
	path := filepath.Join(t.TempDir(), "main.mark")
	m := MarkFile{path: path, boot: "one"}
	if err := m.Write(lease.Renew{Epoch: 3, Until: 9, Endless: false}); err != nil {
		t.Fatal(err)
	}
	if got := m.Load(); got != (lease.Mark{Epoch: 3, Until: 9}) {
		t.Errorf("got %+v", got)
	}
	if got := (MarkFile{path: path, boot: "two"}).Load(); got != (lease.Mark{}) {
		t.Errorf("another boot loaded %+v", got)
	}
	if got := (MarkFile{path: path, boot: ""}).Load(); got != (lease.Mark{}) {
		t.Errorf("a host without a boot ID loaded %+v", got)
	}
	if err := m.Clear(); err != nil {
		t.Fatal(err)
	}
	if err := m.Clear(); err != nil {
		t.Errorf("second clear: %v", err)
	}
}
