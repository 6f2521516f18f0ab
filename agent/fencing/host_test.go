package fencing

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// The partner has moved while this host was off. Its saved address serves only if the name server is slow.
func TestFirstRulesConfirmThePartnersAddress(t *testing.T) {
	for delay, want := range map[time.Duration]string{10 * time.Millisecond: "10.0.0.3", time.Hour: "10.0.0.2"} {
		dir := t.TempDir()
		store, saved := state.In(dir, dir), filepath.Join(dir, resolver.FileName)
		file := lease.File{Pair: "p", Epoch: 1, Primary: "db1", Peer: lease.Peer{Host: "db2", ServiceAddress: "db2:5432"}}
		err := errors.Join(store.Epoch("main").Save(file), os.WriteFile(saved, []byte(`{"db2":["10.0.0.2"]}`), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			lookup := func(ctx context.Context, _ string) ([]netip.Addr, error) {
				return []netip.Addr{netip.MustParseAddr("10.0.0.3")}, clock.Sleep(ctx, delay)
			}
			names, began := resolver.New(resolver.Options{ReadOnlyFile: saved, Lookup: lookup}), time.Now()
			defer names.Close()
			var got []netip.Addr
			err := NewHost(Options{
				Config: config.Config{
					Host: "db1", Fence: config.Fence{Level: config.FenceKernel}, Instances: []config.Instance{{Name: "main"}},
				},
				Store: store, Names: names, Log: slog.New(slog.DiscardHandler), Clock: func() lease.Instant { return 1 },
				NewAlarm: func() clock.Alarm[lease.Instant] { return nil },
				OpenKernel: func(_ context.Context, o fence.KernelOptions) (Kernel, error) {
					got = o.Services[0].Service.Partners
					return nil, errors.ErrUnsupported
				},
			}).OpenKernel(t.Context())
			if !slices.Equal(got, []netip.Addr{netip.MustParseAddr(want)}) || time.Since(began) > resolver.StartupTimeout {
				t.Errorf("the rules exempt %v after %v (%v); want %s", got, time.Since(began), err, want)
			}
		})
	}
}
