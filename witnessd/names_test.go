package witnessd

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/sys/resolver"
	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

func TestUnresolvedPeersAreProblems(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool
		p := peerNames{Resolver: resolver.New(resolver.Options{
			Lookup: func(_ context.Context, host string) ([]netip.Addr, error) {
				if host != "w2" || down.Load() {
					return nil, errors.New("timeout")
				}
				return []netip.Addr{netip.MustParseAddr("192.0.2.2")}, nil
			},
		})}
		defer p.Close()
		members := []raftstore.Server{
			{ID: "w1", Address: "w1:7400"}, {ID: "w2", Address: "w2:7400"}, {ID: "w3", Address: "192.0.2.3:7400"},
			{ID: "w4", Address: "w4:7400", Nonvoter: true},
		}
		nodes := []ledger.Node{{ID: "w3", APIAddress: "w3:7401"}, {ID: "removed", APIAddress: "removed:7401"}}
		want := func(after time.Duration, want ...string) {
			t.Helper()
			time.Sleep(after)
			p.review("w1", members, nodes)
			var got []string
			for _, problem := range p.listProblems() {
				got = append(got, fmt.Sprint(problem.Code, " ", problem.Unreliable))
			}
			if !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		want(0)
		want(3*time.Second, "peer_unresolved true", "peer_unresolved false")
		down.Store(true)
		want(6*time.Minute, "name_lookup_failing false", "peer_unresolved true", "peer_unresolved false")
	})
}

func TestSavedAddressesDoNotFillADataDirectory(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{resolver.FileName, resolver.FileName + ".new"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if there, err := (raftstore.Replacement{Dir: dir}).Contents(); err != nil || len(there) > 0 {
		t.Errorf("a restore would find %q, %v", there, err)
	}
	stream, err := raftstore.ListenTCP("127.0.0.1:0", "")
	if err != nil {
		t.Fatal(err)
	}
	store, err := raftstore.Open(raftstore.Options{ID: "w1", Dir: dir, Stream: stream, Machine: ledger.New()})
	if err != nil {
		t.Fatal(err)
	}
	if err := store.Close(); err != nil {
		t.Error(err)
	}
}
