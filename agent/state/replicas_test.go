package state

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/lease"
)

func saveAndRead(t *testing.T, f EpochFile, file lease.File) []byte {
	t.Helper()
	if err := f.Save(file); err != nil {
		t.Fatal(err)
	}
	raw, err := os.ReadFile(f.path)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

func TestNewFormatOnlyWithReplicas(t *testing.T) {
	f := In(t.TempDir(), "").Epoch("main")
	if raw := saveAndRead(t, f, goldenFiles()["replicas.epoch"]); !bytes.HasPrefix(raw, []byte(`{"format":2,`)) {
		t.Errorf("an older agent would accept %s", raw)
	}
	want, err := os.ReadFile("testdata/v1/primary.epoch")
	if got := saveAndRead(t, f, goldenFiles()["primary.epoch"]); err != nil || !bytes.Equal(got, want) {
		t.Errorf("after the last replica was removed: %s, want %s (%v)", got, want, err)
	}
}

func TestLargestFileFitsTheReservedSpace(t *testing.T) {
	name, address := strings.Repeat("n", 128), strings.Repeat("a", 300)
	file := goldenFiles()["replicas.epoch"]
	file.Pair, file.Name, file.Primary, file.Mirror, file.Site.Standby = name, name, name, name, name
	file.Peer = lease.Peer{Host: name, Instance: name, SystemID: name, LinkAddress: address, ServiceAddress: address}
	file.Hosts = new(slices.Repeat(lease.Roster{{Peer: file.Peer, Delay: 1 << 60}}, 10))
	if size := len(saveAndRead(t, In(t.TempDir(), "").Epoch("main"), file)); size > spareSize {
		t.Errorf("%d bytes, but %d are reserved", size, spareSize)
	}
}

func TestWhatSurvivesAReboot(t *testing.T) {
	store := Store{stateDir: t.TempDir(), runDir: t.TempDir(), boot: "first"}
	departed := []Departed{{Peer: lease.Peer{Host: "db1"}, Until: 5}}
	err := errors.Join(store.Mark("main").NoteAnswered(true), store.Barred("main").Write(Barred{Departed: departed}))
	if err != nil {
		t.Fatal(err)
	}
	if !store.Mark("main").WasAnswered() || !slices.Equal(store.Barred("main").Load().Departed, departed) {
		t.Error("an agent restart loses state")
	}
	store.boot, departed[0].Until = "second", 0
	if store.Mark("main").WasAnswered() {
		t.Error("the witness's answer counts after a reboot")
	}
	if got := store.Barred("main").Load().Departed; !slices.Equal(got, departed) {
		t.Errorf("departed hosts after a reboot: %v, want %v", got, departed)
	}
}

func TestUnknownBootIsAnotherBoot(t *testing.T) {
	store := Store{stateDir: t.TempDir(), runDir: t.TempDir()}
	err := errors.Join(store.Mark("main").NoteAnswered(true), store.Silence("main").Write(Silence{Until: 5}),
		store.Barred("main").Write(Barred{Departed: []Departed{{Until: 5}}}))
	if err != nil {
		t.Fatal(err)
	}
	if store.Mark("main").WasAnswered() || store.Silence("main").Load().Until != 0 ||
		store.Barred("main").Load().Departed[0].Until != 0 {
		t.Error("state of an unknown boot counts in another unknown boot")
	}
}
