package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// exportEvents exports the events from first to last and returns their chain heads. Events up to bare predate the
// hash chain.
func exportEvents(t *testing.T, first, last, bare uint64, by string) (lines []string, all chainHeads) {
	t.Helper()
	head, all := protocol.ChainHash{}, chainHeads{}
	for n := uint64(1); n <= last; n++ {
		e := &witnessv1.Event{Sequence: n, At: &timestamppb.Timestamp{Seconds: 100, Nanos: 7e6}, Kind: "CHANGE",
			Pair: "id", By: by, Call: "Pause", Request: `{"pair":"sales"}`, Outcome: "OK"}
		if n > bare {
			head = protocol.NextChainHash(head, chainLinkOf(e))
			all[n] = head
			e.Hash = head[:]
		}
		raw, err := encodeJSON(e)
		if err != nil {
			t.Fatal(err)
		}
		if n >= first {
			lines = append(lines, string(raw))
		}
	}
	return lines, all
}

var hash = regexp.MustCompile(`,"hash":"[^"]*"`)

// TestVerifyEvents checks that each kind of tampering is detected and located.
func TestVerifyEvents(t *testing.T) {
	mixed, known := exportEvents(t, 1, 10, 5, "ann") // the first five were recorded before there was a chain
	whole, overwrite := exportEvents(t, 1, 10, 0, "ann")
	forged, _ := exportEvents(t, 1, 10, 0, "eve")
	bare := func(l []string) []string {
		for i := range l {
			l[i] = hash.ReplaceAllString(l[i], "")
		}
		return l
	}
	change := func(i int) func([]string) []string {
		return func(l []string) []string { l[i] = strings.Replace(l[i], "ann", "eve", 1); return l }
	}
	for _, c := range []struct {
		what  string
		lines []string
		spoil func([]string) []string
		noted chainHeads
		want  string
	}{
		{"whole", mixed, nil, nil, ""},
		{"whole, from the first on", whole, nil, overwrite, ""},
		{"a part", mixed[6:], nil, nil, ""},
		{"a part after a head", whole[4:], nil, chainHeads{4: overwrite[4]}, ""},
		{"removed", mixed, func(l []string) []string { return slices.Delete(l, 7, 8) }, nil, "event 9 comes after event 7"},
		{"moved", mixed, func(l []string) []string { l[7], l[8] = l[8], l[7]; return l }, nil, "event 9 comes after event 7"},
		{"twice", mixed, func(l []string) []string { return slices.Insert(l, 7, l[6]) }, nil, "event 7 comes after event 7"},
		{"changed", mixed, change(7), nil, "event 8 was modified"},
		{"the very first changed", whole, change(0), nil, "event 1 was modified"},
		{"the first of the chain changed", mixed, change(5), nil, "event 6 was modified"},
		{"the first after a head changed", whole[4:], change(0), chainHeads{4: overwrite[4]}, "event 5 was modified"},
		{"a hash removed", mixed, func(l []string) []string { bare(l[7:8]); return l }, nil, "event 8 has no"},
		{"the first hash removed", whole, func(l []string) []string { bare(l[:1]); return l }, nil, "event 2 was modified"},
		{"the first hash of a part removed",
			whole[4:], func(l []string) []string { bare(l[:1]); return l }, nil, "event 6 was modified"},
		{"all hashes removed", whole, bare, nil, "none of the events 1 to 10 has a hash"},
		{"all hashes removed, and a head", whole, bare, chainHeads{10: overwrite[10]}, "event 10 has no"},
		{"rewritten", forged, nil, nil, ""}, // only a saved head reveals this
		{"rewritten, and a head", forged, nil, chainHeads{7: overwrite[7]}, "the hash of event 7 differs from --head"},
		{"rewritten after a head", forged[4:], nil, chainHeads{4: overwrite[4]}, "event 5 was modified"},
		{"the end cut off", mixed[:8], nil, chainHeads{10: known[10]}, "event 10, named by --head, is not among"},
		{"another part", mixed[7:], nil, chainHeads{6: known[6]}, "event 6, named by --head, is not among"},
		{"no event", nil, nil, nil, "no event"},
		{"not an event", mixed, func(l []string) []string { return append(l, "{") }, nil, "is not an event"},
	} {
		lines := slices.Clone(c.lines)
		if c.spoil != nil {
			lines = c.spoil(lines)
		}
		v, err := verifyEvents(strings.NewReader(strings.Join(lines, "\n")), c.noted)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.what, err, c.want)
		}
		if err == nil && (v.Last != 10 || v.Head != fmt.Sprintf("10:%x", v.Hash)) {
			t.Errorf("%s: %+v", c.what, v)
		}
	}
}

// TestVerifyCommand checks that the printed head is accepted, and that unverifiable events are named.
func TestVerifyCommand(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events.json")
	write := func(lines []string) {
		if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	withHarness(t, func(c *harness) {
		lines, all := exportEvents(t, 1, 10, 2, "ann")
		write(lines)
		head := fmt.Sprintf("10:%x", all[10])
		c.expect("events verify "+path, exitDone, "10 events, 1 to 10, are intact", "events 1 to 2 have no hash", "head "+head)
		lines, _ = exportEvents(t, 5, 12, 2, "ann")
		write(lines)
		c.expect("events verify "+path+" --head "+head, exitDone, "the content of event 5 can be verified only with", "--head 4:HASH")
		c.expect("events verify "+path+" -o json", exitDone, `"first_not_proven": true`)
		write(lines[:4])
		c.expect("events verify "+path+" --head "+head, exitFailed, "is truncated")
		c.expect("events verify "+path+" --head 10:abc", exitUsage, "is not SEQUENCE:HASH")
	})
}
