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

func fileStart(flags, checksumAlgorithm, secondEvent byte) []byte {
	text := slices.Concat([]byte(magic), checksummed(eventFormat, []byte{checksumAlgorithm}),
		checksummed(secondEvent, make([]byte, 4)))
	text[flagsOffset] = flags
	return text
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

func findSequence(t *testing.T, files ...[]byte) uint64 {
	t.Helper()
	base := filepath.Join(t.TempDir(), "bin")
	for i, text := range files {
		if err := os.WriteFile(fmt.Sprintf("%s.%06d", base, i+1), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	last, err := FindCommitBeforeCrash(base)
	if err != nil {
		t.Fatal(err)
	}
	return last.Sequence
}

func TestFindCommitBeforeCrash(t *testing.T) {
	inUse, closed := fileStart(flagInUse, 1, eventGTIDList), fileStart(0, 1, eventGTIDList)
	damaged := slices.Concat(inUse, rowCommit(1, 0), rowCommit(2, 0)[:50], bytes.Repeat([]byte{61}, 99), rowCommit(3, 0))
	ddl := slices.Concat(beginEvent(4, flagStandalone), checksummed(eventQuery, []byte("\x00drop table t")))
	for name, c := range map[string]struct {
		files [][]byte
		want  uint64
	}{
		"no files":           {nil, 0},
		"behind damage":      {[][]byte{damaged}, 3},
		"DDL":                {[][]byte{slices.Concat(damaged, ddl)}, 4},
		"later starts":       {[][]byte{damaged, closed, nil, inUse}, 3},
		"a later commit":     {[][]byte{damaged, slices.Concat(inUse, rowCommit(2, 0))}, 2},
		"a later shutdown":   {[][]byte{damaged, slices.Concat(closed, rowCommit(2, 0)), inUse}, 0},
		"later encrypted":    {[][]byte{damaged, fileStart(flagInUse, 1, eventEncrypted)}, 0},
		"later no checksums": {[][]byte{damaged, fileStart(flagInUse, 0, eventGTIDList)}, 0},
		"a stray file":       {[][]byte{damaged, []byte("some other text")}, 0},
	} {
		if got := findSequence(t, c.files...); got != c.want {
			t.Errorf("%s: found %d, want %d", name, got, c.want)
		}
	}
}

// TestTornCommitIsNotFound: the server rightly ignores it, so it must not count as proof of damage.
func TestTornCommitIsNotFound(t *testing.T) {
	whole, last := slices.Concat(fileStart(flagInUse, 1, eventGTIDList), rowCommit(1, 0)), rowCommit(2, 0)
	for n := range len(last) {
		for _, zeros := range []int{0, len(last) - n} {
			if got := findSequence(t, slices.Concat(whole, last[:n], make([]byte, zeros))); got != 1 {
				t.Fatalf("found %d in %d bytes and %d zeros", got, n, zeros)
			}
		}
	}
}

func TestCommitAcrossSearchBlocks(t *testing.T) {
	for size := searchBlock - len(rowCommit(1, 0)); size < searchBlock; size++ {
		if got := findSequence(t, slices.Concat(fileStart(flagInUse, 1, eventGTIDList), rowCommit(1, size))); got != 1 {
			t.Fatalf("found %d with %d bytes of rows", got, size)
		}
	}
}
