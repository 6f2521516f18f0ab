package routing

import (
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/routing/pooler"
	"github.com/witnessd/witnessd/agent/routing/vip"
)

// TestStuckRoutingIsARiskOnceItLasts covers the routing steps that take a moment in every failover, so none is certain.
func TestStuckRoutingIsARiskOnceItLasts(t *testing.T) {
	marker := filepath.Join(t.TempDir(), "paused")
	if err := os.WriteFile(marker, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	r := &Router{}
	r.pools = pooler.New(t.Context(), pooler.Config{Consoles: []string{"host=" + t.TempDir()}}, marker, slog.Default())
	r.vip.serving = true
	r.vip.Keeper = vip.Open(t.Context(), vip.Options{
		Addresses: []netip.Prefix{netip.MustParsePrefix("192.0.2.9/24")}, Interface: "no-such-link",
		Clock: func() lease.Instant { return 1 },
	})
	defer r.vip.Close()
	var codes []string
	for _, finding := range r.FindRisks(stateOf("db1", 1, "db1"), lease.Status{Serving: true}) {
		if !finding.Certain {
			codes = append(codes, finding.Code)
		}
	}
	if want := []string{"primary_hook_failed", "virtual_ip_failed", "pooler_not_resumed"}; !slices.Equal(codes, want) {
		t.Errorf("got %v, want %v", codes, want)
	}
}
