package binlog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func checksummed(kind byte, body []byte) []byte {
	le := binary.LittleEndian
	event := le.AppendUint32(le.AppendUint32([]byte{0, 0, 0, 0, kind}, 7), uint32(eventHeader+len(body)+crc32.Size))
	event = slices.Concat(event, make([]byte, 6), body)
	return le.AppendUint32(event, crc32.ChecksumIEEE(event))
}

func fileStart(checksumAlgorithm, secondEvent byte) []byte {
	return slices.Concat([]byte(magic), checksummed(eventFormat, []byte{checksumAlgorithm}),
		checksummed(secondEvent, make([]byte, 4)))
}

func beginEvent(sequence uint64, flags byte) []byte {
	return checksummed(eventGTID, append(binary.LittleEndian.AppendUint64(nil, sequence), 0, 0, 0, 0, flags))
}

// rowCommit has a savepoint, and rows that resemble the header of a commit event.
func rowCommit(sequence uint64, size int) []byte {
	return slices.Concat(beginEvent(sequence, flagTransactional), checksummed(eventQuery, []byte("\x00SAVEPOINT a")),
		checksummed(eventTableMap, append([]byte{4: eventXID, 9: 31, 30: 0}, make([]byte, size)...)),
		checksummed(eventXID, make([]byte, 8)))
}

func findCommit(t *testing.T, files ...[]byte) Commit {
	t.Helper()
	base := filepath.Join(t.TempDir(), "bin")
	for i, text := range files {
		if err := os.WriteFile(fmt.Sprintf("%s.%06d", base, i+1), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	last, err := FindLastCommit(base)
	if err != nil {
		t.Fatal(err)
	}
	return last
}

func TestFindLastCommit(t *testing.T) {
	empty := fileStart(1, eventGTIDList)
	corrupt := slices.Concat(empty, rowCommit(1, 0), rowCommit(2, 0)[:50], bytes.Repeat([]byte{61}, 99), rowCommit(3, 0))
	ddl := slices.Concat(beginEvent(4, flagStandalone), checksummed(eventQuery, []byte("\x00drop table t")))
	for name, c := range map[string]struct {
		files [][]byte
		want  uint64
	}{
		"no files":           {nil, 0},
		"behind damage":      {[][]byte{corrupt}, 3},
		"DDL":                {[][]byte{slices.Concat(corrupt, ddl)}, 4},
		"later starts":       {[][]byte{corrupt, empty, nil, empty}, 3},
		"a later commit":     {[][]byte{corrupt, slices.Concat(empty, rowCommit(2, 0))}, 2},
		"later encrypted":    {[][]byte{corrupt, fileStart(1, eventEncrypted)}, 0},
		"later no checksums": {[][]byte{corrupt, fileStart(0, eventGTIDList)}, 0},
		"a stray file":       {[][]byte{corrupt, []byte("some other text")}, 0},
	} {
		if got := findCommit(t, c.files...).Sequence; got != c.want {
			t.Errorf("%s: found %d, want %d", name, got, c.want)
		}
	}
}

// TestTornCommitIsNotFound: the server rightly ignores it, so it must not count as proof of damage.
func TestTornCommitIsNotFound(t *testing.T) {
	whole, last := slices.Concat(fileStart(1, eventGTIDList), rowCommit(1, 0)), rowCommit(2, 0)
	for n := range len(last) {
		for _, zeros := range []int{0, len(last) - n} {
			if got := findCommit(t, slices.Concat(whole, last[:n], make([]byte, zeros))).Sequence; got != 1 {
				t.Fatalf("found %d in %d bytes and %d zeros", got, n, zeros)
			}
		}
	}
}

func TestCommitAcrossSearchBlocks(t *testing.T) {
	for size := searchBlock - len(rowCommit(1, 0)); size < searchBlock; size++ {
		if got := findCommit(t, slices.Concat(fileStart(1, eventGTIDList), rowCommit(1, size))).Sequence; got != 1 {
			t.Fatalf("found %d with %d bytes of rows", got, size)
		}
	}
}

func TestCheckReached(t *testing.T) {
	start := slices.Concat(fileStart(1, eventGTIDList), rowCommit(1, 0))
	corrupt := slices.Concat(start, bytes.Repeat([]byte{61}, 99), rowCommit(2, 0))
	headless := slices.Concat(bytes.Repeat([]byte{61}, eventHeader), rowCommit(2, 0)[eventHeader:])
	blob := slices.Concat(start, beginEvent(2, flagTransactional), checksummed(eventTableMap, rowCommit(9, 0)),
		checksummed(eventXID, make([]byte, 8)))
	for name, c := range map[string]struct {
		file    []byte
		read    History
		reached bool
	}{
		"stopped early":           {corrupt, History{{0, 7}: 1}, false},
		"read to the end":         {corrupt, History{{0, 7}: 2}, true},
		"a stray file":            {start, History{{0, 8}: 1}, true},
		"a new ID behind damage":  {corrupt, History{{0, 8}: 1}, false},
		"events in a row":         {blob, History{{0, 7}: 2}, true},
		"lost its GTID":           {slices.Concat(start, headless), History{{0, 7}: 1}, false},
		"the first lost its GTID": {slices.Concat(fileStart(1, eventGTIDList), headless), History{{0, 7}: 1}, false},
		"no commit":               {nil, nil, true},
	} {
		if err := findCommit(t, c.file).CheckReached(c.read); (err == nil) != c.reached {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
