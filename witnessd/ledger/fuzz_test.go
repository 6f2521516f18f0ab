package ledger

import (
	"bytes"
	"encoding/binary"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// FuzzEntry decodes arbitrary bytes as a log entry. A valid entry must survive a round trip. Any other is
// rejected as a whole, and the advice to upgrade is left to the caller.
func FuzzEntry(f *testing.F) {
	n := newNode(f)
	n.writeLifeCycle()
	n.writeClusters()
	for _, entry := range n.log {
		f.Add(entry.data)
		f.Add(append(bytes.Clone(entry.data), protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1)...))
	}
	f.Add([]byte{format + 1})
	f.Fuzz(func(t *testing.T, data []byte) {
		e, err := decodeEntry(data)
		if err != nil {
			if e != nil || err.Error() == "" {
				t.Fatalf("%v, and %v", err, e)
			}
			return
		}
		if name := unknownField(e.ProtoReflect()); name != "" {
			t.Fatalf("%s has a field that would be lost", name)
		}
		again := encodeEntry(e)
		if second, err := decodeEntry(again); err != nil || !proto.Equal(second, e) || !bytes.Equal(encodeEntry(second), again) {
			t.Fatalf("%v became %v, %v", e, second, err)
		}
		var d decoder
		c := d.decodeCommand(e.GetCommand())
		if e.GetCommand() == nil || d.err != nil {
			return
		}
		entry := EncodeCommand(c)
		second, err := decodeEntry(entry)
		if err != nil {
			t.Fatalf("%+v cannot be read again: %v", c, err)
		}
		if got := d.decodeCommand(second.GetCommand()); d.err != nil || !reflect.DeepEqual(got, c) {
			t.Fatalf("%+v became %+v, %v", c, got, d.err)
		}
	})
}

// frameParts builds a snapshot from length-prefixed parts, because a fuzzer cannot guess checksums.
func frameParts(parts []byte) []byte {
	out := append([]byte(magic), format)
	count := uint64(0)
	for len(parts) > 0 {
		body, n := protowire.ConsumeBytes(parts)
		if n < 0 {
			break
		}
		parts = parts[n:]
		out = binary.LittleEndian.AppendUint32(out, uint32(len(body)))
		out = binary.LittleEndian.AppendUint32(out, checksum(body))
		out = append(out, body...)
		count++
	}
	end := marshal(make([]byte, headBytes), &logv1.SnapshotPart{
		Part: &logv1.SnapshotPart_End{End: &logv1.SnapshotEnd{Parts: count}},
	})
	binary.LittleEndian.PutUint32(end, uint32(len(end)-headBytes))
	binary.LittleEndian.PutUint32(end[4:], checksum(end[headBytes:]))
	return append(out, end...)
}

// unframeParts is the inverse of frameParts.
func unframeParts(f *testing.F, snapshot []byte) []byte {
	in, err := newPartReader(bytes.NewReader(snapshot))
	if err != nil {
		f.Fatal(err)
	}
	var out []byte
	for {
		part, err := in.next()
		if err != nil {
			f.Fatal(err)
		}
		if part.GetEnd() != nil {
			return out
		}
		out = protowire.AppendBytes(out, marshal(nil, part))
	}
}

// FuzzSnapshot decodes arbitrary bytes as a snapshot and as snapshot parts. An accepted snapshot must survive a
// round trip and yield a usable ledger. A rejected one must leave the ledger unchanged.
func FuzzSnapshot(f *testing.F) {
	n := newNode(f)
	f.Add(n.snapshotBytes(), false)
	n.writeLifeCycle()
	n.writeClusters()
	existing := n.snapshotBytes()
	f.Add(existing, false)
	f.Add(existing[:len(existing)/2], false)
	f.Add(unframeParts(f, existing), true)
	f.Add([]byte(magic+"\x01\xff\xff\xff\x03\x00\x00\x00\x00"), false) // a length without data
	f.Fuzz(func(t *testing.T, data []byte, parts bool) {
		if parts {
			data = frameParts(data)
		}
		l := restoreFrom(t, existing)
		if err := l.Restore(bytes.NewReader(data)); err != nil {
			if after := snapshotBytes(t, l); !bytes.Equal(after, existing) {
				t.Fatalf("%v, and the state has changed", err)
			}
			return
		}
		written := snapshotBytes(t, l)
		second := New()
		if err := second.Restore(bytes.NewReader(written)); err != nil {
			t.Fatalf("what was written cannot be read: %v", err)
		}
		if again := snapshotBytes(t, second); !bytes.Equal(again, written) {
			t.Fatalf("written as\n%x\nthen as\n%x", written, again)
		}
		exerciseLedger(t, l)
	})
}

// exerciseLedger runs every query on a ledger and applies one more entry.
func exerciseLedger(t *testing.T, l *Ledger) {
	t.Helper()
	last := ""
	for i, r := range l.Pairs() {
		if found, ok := l.PairByName(r.Name); !ok || found.ID != r.ID || i > 0 && strings.Compare(last, r.Name) >= 0 {
			t.Fatalf("pair %q is not found by its name", r.Name)
		}
		last = r.Name
		l.Events(EventFilter{Pair: r.ID, Limit: 3, Newest: true})
	}
	if index := l.AppliedIndex() + 1; index > 0 {
		c := pair.Command{Pair: "id-of-fuzz", Revision: l.FirstRevision(), Term: 1, Body: create("name-of-fuzz")}
		if r := l.Apply(index, 1, EncodeCommand(c)).(Result); r.Refusal != nil {
			t.Fatalf("a new pair is refused: %v", r.Refusal)
		}
	}
}
