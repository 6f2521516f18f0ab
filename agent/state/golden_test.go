package state

import (
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

var add = flag.String("add", "", "write golden epoch files of this release into testdata/NAME, which must not be there yet")

// goldenFiles returns the content of the epoch files in testdata. Every later release must decode each directory
// there to these values: upgraded hosts have such files, and an agent that misread one could break a lease that it
// has granted. Golden files are only ever added, never changed or removed:
//
//	go test ./agent/state -run TestGoldenEpochFiles -add v3
func goldenFiles() map[string]lease.File {
	primary := lease.File{
		Pair: "2f0c1a52-6c1b-4d4e-9c55-0c8f3a7f1b11", Name: "payroll", Epoch: 7, Primary: "db1", Mirror: "db2",
		Revision: 1<<40 + 41, Longest: 12 * time.Second,
		Timing: lease.Timing{
			Heartbeat: 500 * time.Millisecond, Lease: 3 * time.Second, Guard: 300 * time.Millisecond,
			MirrorTimeout: 2 * time.Second,
		},
		Peer: lease.Peer{
			Host: "db2", Instance: "main", LinkAddress: "db2:7401", ServiceAddress: "db2:5432", SystemID: "7301",
		},
	}
	released := primary
	released.Released, released.ReleasedEverything = 7, true
	behind := primary
	behind.Released = 5
	replicas := primary
	replicas.Hosts = &lease.Roster{
		{Peer: lease.Peer{Host: "db1", Instance: "main"}, Spare: true}, {Peer: primary.Peer, Spare: true},
		{Peer: lease.Peer{Host: "db3", Instance: "main"}, Spare: true},
		{Peer: lease.Peer{Host: "db4", Instance: "late"}, Delay: time.Hour},
	}
	replicas.Followed = 7
	replicas.Site = lease.SiteFile{Limit: 30 * time.Second, Withheld: true, Standby: "db3", Asked: 1<<40 + 40}
	recloned := primary
	recloned.Recloned = "2f0c1a52-1.38"
	marked := primary
	marked.Data = lease.DataFile{
		Since: 3, LossAccepted: true,
		Received: lineage.Mark{Epoch: 7, Revision: 41, Point: lineage.Point{Series: 7301, Branch: 5, Offset: 900}},
		Former:   lineage.Mark{Epoch: 6, Revision: 37, Point: lineage.Point{Series: 7301, Branch: 4, Offset: 800}},
	}
	return map[string]lease.File{
		"marked.epoch":   marked,
		"recloned.epoch": recloned,
		"replicas.epoch": replicas,
		"primary.epoch":  primary, "released.epoch": released, "behind.epoch": behind,
		"forming.epoch": {Pair: "id", Name: "new", Revision: 1, Longest: 3 * time.Second},
	}
}

func TestGoldenEpochFiles(t *testing.T) {
	if *add != "" {
		dir := filepath.Join("testdata", *add)
		if err := os.MkdirAll("testdata", 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatalf("golden files are only ever added: %v", err)
		}
		for name, file := range goldenFiles() {
			if err := (EpochFile{path: filepath.Join(dir, name)}).Save(file); err != nil {
				t.Fatal(err)
			}
		}
	}
	all, err := filepath.Glob("testdata/v*/*.epoch")
	if err != nil || len(all) == 0 {
		t.Fatalf("no golden files (%v)", err)
	}
	for name, want := range goldenFiles() {
		if !slices.ContainsFunc(all, func(path string) bool { return filepath.Base(path) == name }) {
			t.Errorf("no golden file %s", name)
		}
		for _, path := range all {
			if filepath.Base(path) != name {
				continue
			}
			got, known, err := (EpochFile{path: path}).Load()
			if err != nil || !known || !reflect.DeepEqual(got, want) {
				t.Errorf("%s holds %+v (known %v, error %v), want %+v", path, got, known, err, want)
			}
		}
	}
}
