//go:build linux

package archive

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
)

func TestCheckBackup(t *testing.T) {
	history := pgwal.History{{Timeline: 1, End: 0x3000000}, {Timeline: 10, Begin: 0x3000000, End: 0x9000000}}
	for _, c := range []struct{ file, text, want string }{
		{"tablespace_map", "", "<nil>"},
		{"backup_label", "START WAL LOCATION: 0/4000028 (file 0000000A0000000000000004)\n", "<nil>"},
		{"backup_label", "START WAL LOCATION: 0/4000028 (file 000000010000000000000004)\n", "not in the primary's history"},
		{"backup_label", "START WAL LOCATION: 0/2000028 (file 000000020000000000000002)\n", "not in the primary's history"},
		{"backup_label", "START WAL LOCATION: 0/A000028 (file 0000000A000000000000000A)\n", "not in the primary's history"},
		{"backup_label", "", "read backup_label"},
		{"global/pg_control", "", "no data directory"},
		{"global/pg_control", "another one", "it is of database system"},
		{"tablespace_map", "16384 /srv/space\n", "tablespaces"},
	} {
		files := openFiles(t)
		err := errors.Join(files.Mkdir("global"), files.Ensure("PG_VERSION", []byte("15\n")),
			files.Ensure("global/pg_control", binary.NativeEndian.AppendUint64(nil, 7)),
			files.Ensure("backup_label", []byte("START WAL LOCATION: 0/2000028 (file 000000010000000000000002)\n")),
			files.Ensure(c.file, []byte(c.text)))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := checkBackup(files, "7", history); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s with %q: got %v, want %s", c.file, c.text, err, c.want)
		}
	}
}

func TestCheckSegment(t *testing.T) {
	files, s := openFiles(t), Source{SystemID: "7", SegmentSize: 64}
	for want, c := range map[string]struct{ address, system, size uint64 }{
		"<nil>": {128, 7, 64}, "begins at": {64, 7, 64}, "system 8": {128, 8, 64}, "40 bytes": {128, 7, 40},
	} {
		text := make([]byte, c.size)
		binary.NativeEndian.PutUint64(text[8:], c.address)
		binary.NativeEndian.PutUint64(text[24:], c.system)
		err := errors.Join(files.Ensure("file", text), s.checkSegment(files, "file", segment{begin: 128}))
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%+v: got %v, want %s", c, err, want)
		}
	}
}

func TestStallCountsFromTheLastWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := awaitStall(t.Context(), func() int64 { return int64(min(time.Since(began), time.Hour)) })
		if got, want := time.Since(began), time.Hour+stallTimeout; err == nil || got != want {
			t.Errorf("got %v after %v, want an error after %v", err, got, want)
		}
	})
}

func openFiles(t *testing.T) *dbuser.Files {
	t.Helper()
	files, err := dbuser.Open(t.TempDir(), dbuser.User{UID: os.Geteuid(), GID: os.Getegid()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(files.Close)
	return files
}
