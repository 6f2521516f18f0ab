package binlog

import (
	"errors"
	"testing"
)

func TestAppliedFiles(t *testing.T) {
	one, two, reused := RelayFile{Name: "1"}, RelayFile{Name: "2"}, RelayFile{Name: "1", Modified: 1}
	type files = []RelayFile
	type round struct {
		closed            files
		received, applied string
		want              int
	}
	for name, rounds := range map[string][]round{
		"a file that is closed later needs its own proof": {
			{files{one}, "0-1-5", "0-1-5", 0}, {files{one}, "0-1-6", "0-1-6", 0}, {files{one, two}, "0-1-7", "0-1-7", 1},
			{files{one, two}, "0-1-8", "0-1-8", 1}, {files{one, two}, "0-1-9", "0-1-9", 2},
		},
		"a transaction is still arriving": {
			{files{one}, "0-1-5", "0-1-4", 0}, {files{one}, "0-1-5", "0-1-5", 0}, {files{one}, "0-1-5", "0-1-5", 0},
		},
		"another domain overtakes": {
			{files{one}, "0-1-5", "0-1-5", 0}, {files{one}, "0-1-5,7-1-1", "0-1-5", 0},
			{files{one}, "0-1-9,7-1-1", "0-1-9", 0}, {files{one}, "0-1-9,7-1-1", "0-1-9,7-1-1", 1},
		},
		"DDL is recorded before it runs": {
			{files{one}, "0-1-5", "0-1-5", 0}, {files{one}, "0-1-6", "0-1-6", 0}, {files{one}, "0-1-9", "0-1-6", 0},
		},
		"the relay log is reset": {
			{files{one}, "0-1-5", "0-1-5", 0}, {files{one}, "0-1-6", "0-1-6", 0}, {files{reused}, "0-1-9", "0-1-7", 0},
			{files{reused}, "0-1-9", "0-1-8", 0}, {nil, "0-1-9", "0-1-9", 0},
		},
	} {
		var a AppliedFiles
		for i, r := range rounds {
			received, errReceived := ParsePosition(r.received)
			applied, errApplied := ParsePosition(r.applied)
			if err := errors.Join(errReceived, errApplied); err != nil {
				t.Fatal(err)
			}
			if got := a.Update(r.closed, received, applied); got != r.want {
				t.Errorf("%s, round %d: %d files count as applied, want %d", name, i, got, r.want)
			}
		}
	}
}
