package protocol_test

import (
	"encoding/hex"
	"reflect"
	"testing"

	"github.com/witnessd/witnessd/internal/protocol"
)

// The hash depends on every field and on the field boundaries. The first hash is fixed, because other programs
// rely on it.
func TestNext(t *testing.T) {
	l := protocol.ChainLink{Sequence: 1, AtMs: 2, Revision: 3, Epoch: 4, BasedOn: 5, Kind: "CHANGE", Pair: "p", Host: "h",
		Procedure: "r", By: "b", Call: "Pause", From: "f", Request: "q", Outcome: "OK"}
	first := protocol.NextChainHash(protocol.ChainHash{}, l)
	const want = "16be588a50827c6f669358b459ac9d477fd229af09453f1a9bc9bf9825ea05b2"
	if got := hex.EncodeToString(first[:]); got != want {
		t.Errorf("got hash %s, want %s", got, want)
	}
	seen := map[protocol.ChainHash]string{first: "unchanged", protocol.NextChainHash(first, l): "chained to itself"}
	v := reflect.ValueOf(&l).Elem()
	for i := range v.NumField() {
		was := reflect.New(v.Field(i).Type()).Elem()
		was.Set(v.Field(i))
		switch f := v.Field(i); {
		case f.CanUint():
			f.SetUint(99)
		case f.CanInt():
			f.SetInt(99)
		default:
			f.SetString("other")
		}
		h := protocol.NextChainHash(protocol.ChainHash{}, l)
		if other, ok := seen[h]; ok {
			t.Errorf("changing %s gives the same hash as %s", v.Type().Field(i).Name, other)
		}
		seen[h] = v.Type().Field(i).Name
		v.Field(i).Set(was)
	}
	moved := l
	moved.Call, moved.From = l.Call+l.From, ""
	if _, ok := seen[protocol.NextChainHash(protocol.ChainHash{}, moved)]; ok {
		t.Error("moving a field boundary gives the same hash")
	}
}
