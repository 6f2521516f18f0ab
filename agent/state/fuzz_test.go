package state

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

func realFile() lease.File {
	return lease.File{
		Pair: "id", Name: "payroll", Epoch: 7, Primary: "db1", Mirror: "db2", Revision: 40, Longest: 3 * time.Second,
		Released: 6, ReleasedEverything: true,
		Timing: lease.Timing{Heartbeat: 1, Lease: 2, Guard: 3, MirrorTimeout: 4},
		Peer:   lease.Peer{Host: "db2", Instance: "main", LinkAddress: "db2:1", ServiceAddress: "db2:2", SystemID: "x"},
	}
}

// FuzzEpochFile loads arbitrary bytes as an epoch file. Accepted content must survive a round trip. A corrupt
// file is never treated as missing, which would forget released epochs.
func FuzzEpochFile(f *testing.F) {
	honest := EpochFile{path: filepath.Join(f.TempDir(), "real")}
	if err := honest.Save(realFile()); err != nil {
		f.Fatal(err)
	}
	raw, err := os.ReadFile(honest.path)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(raw)
	for _, damaged := range [][]byte{
		nil, raw[:len(raw)/2], bytes.Replace(raw, []byte(`"epoch":7`), []byte(`"epoch":5`), 1),
		bytes.Replace(raw, []byte(`"format":1`), []byte(`"format":2`), 1), append(bytes.Clone(raw), raw...),
		[]byte(`{"format":1,"file":null,"sha256":""}`), []byte("null"),
		[]byte(`{"format":1,"file":{},"sha256":"44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a"}`),
	} {
		f.Add(damaged)
	}
	file := EpochFile{path: filepath.Join(f.TempDir(), "main.epoch")}
	f.Fuzz(func(t *testing.T, content []byte) {
		if err := os.WriteFile(file.path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		got, known, err := file.Load()
		if err != nil {
			if known || got != (lease.File{}) {
				t.Fatalf("%v, and %+v, known %t", err, got, known)
			}
			return
		}
		if !known {
			t.Fatal("an existing file was treated as missing")
		}
		if err := file.Save(got); err != nil {
			t.Fatal(err)
		}
		if again, known, err := file.Load(); err != nil || !known || again != got {
			t.Fatalf("%+v became %+v, %t, %v", got, again, known, err)
		}
	})
}

// FuzzMark loads arbitrary bytes as a mark. Only a complete mark from this boot is accepted, because a bogus mark
// would keep a database writable.
func FuzzMark(f *testing.F) {
	mark := MarkFile{path: filepath.Join(f.TempDir(), "main.mark"), boot: "boot"}
	if err := mark.Write(lease.Renew{Epoch: 3, Until: 9}); err != nil {
		f.Fatal(err)
	}
	raw, err := os.ReadFile(mark.path)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(raw)
	f.Add(raw[:len(raw)-1])
	f.Add(bytes.Replace(raw, []byte("boot"), []byte("other"), 1))
	f.Add([]byte(`{"boot":"boot","epoch":-1,"until_boottime_ns":1e99}`))
	f.Fuzz(func(t *testing.T, content []byte) {
		if err := os.WriteFile(mark.path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		got := mark.Load()
		if other := (MarkFile{path: mark.path, boot: "another"}).Load(); got != (lease.Mark{}) && other != (lease.Mark{}) {
			t.Fatalf("%+v is accepted in another boot", other)
		}
		if got == (lease.Mark{}) {
			return
		}
		if err := mark.Write(lease.Renew(got)); err != nil {
			t.Fatal(err)
		}
		if again := mark.Load(); !reflect.DeepEqual(again, got) {
			t.Fatalf("%+v became %+v", got, again)
		}
	})
}
