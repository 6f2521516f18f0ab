package state

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestEpochFileDamagedAnywhere truncates a file at every length and flips bits in every byte. Load must return
// the original content or an error, and never treat the file as missing.
func TestEpochFileDamagedAnywhere(t *testing.T) {
	want := goldenFiles()["released.epoch"]
	f := EpochFile{path: filepath.Join(t.TempDir(), "main.epoch")}
	if err := f.Save(want); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(f.path)
	if err != nil {
		t.Fatal(err)
	}
	try := func(content []byte) {
		t.Helper()
		if err := os.WriteFile(f.path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		got, known, err := f.Load()
		switch {
		case err == nil && (!known || got != want):
			t.Errorf("%q is read as %+v (known: %v)", content, got, known)
		case err != nil && !strings.Contains(err.Error(), f.path):
			t.Errorf("the error does not name the file: %v", err)
		case err != nil && !strings.Contains(err.Error(), "move it away only if") &&
			!strings.Contains(err.Error(), "upgrade the agent"):
			t.Errorf("the error does not say what to do: %v", err)
		}
	}
	for i := range whole {
		try(whole[:i])
		for _, bit := range []byte{1 << (i % 8), 'a' ^ 'A'} { // JSON keys are case-insensitive
			flipped := bytes.Clone(whole)
			flipped[i] ^= bit
			try(flipped)
		}
	}
	try(append(bytes.Clone(whole), whole...))
	zeroed := bytes.Clone(whole)
	clear(zeroed[len(zeroed)/2:])
	try(zeroed)
}

func TestTornIdentityFiles(t *testing.T) {
	for content, isCopy := range map[string]bool{
		"": true, "\x00\x00\x00": true, "db1": true, "db10\n": true, "db1\n": false,
	} {
		m := In(t.TempDir(), t.TempDir())
		for _, name := range []string{"duplicate", "agent-id"} {
			if err := os.WriteFile(filepath.Join(m.stateDir, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := m.IsCopyOf("db10"); got != isCopy {
			t.Errorf("%q: is a copy: %v", content, got)
		}
		if id, err := m.AgentID(); err != nil || id == "" || id[0] == 0 {
			t.Errorf("%q: ID %q, %v", content, id, err)
		}
	}
}
