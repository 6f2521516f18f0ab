package agent

import (
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/pooler"
	"github.com/witnessd/witnessd/agent/vip"
)

// TestStuckRoutingIsARiskOnceItLasts covers the routing steps that take a moment in every failover.
func TestStuckRoutingIsARiskOnceItLasts(t *testing.T) {
	marker := filepath.Join(t.TempDir(), "paused")
	if err := os.WriteFile(marker, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	i := &instance{managed: true}
	i.pools = pooler.New(t.Context(), pooler.Config{Consoles: []string{"host=" + t.TempDir()}}, marker, slog.Default())
	i.vip.serving = true
	i.vip.Keeper = vip.Open(t.Context(), vip.Options{
		Addresses: []netip.Prefix{netip.MustParsePrefix("192.0.2.9/24")}, Interface: "no-such-link",
		Clock: func() hold.Instant { return 1 },
	})
	defer i.vip.Close()
	serving := hold.Status{Serving: true}
	for code, findings := range map[string][]finding{
		"virtual_ip_failed": i.vip.checkAddresses(), "pooler_not_resumed": i.checkPoolers(serving),
		"primary_hook_failed": i.hooks.checkPrimaryHooks(serving),
	} {
		var filter riskFilter
		for _, step := range []struct {
			at            time.Duration
			present, want bool
		}{
			{1, true, false}, {riskDelay - 1, false, false}, // it passes, so the delay starts over
			{riskDelay + 1, true, false}, {2 * riskDelay, true, false}, {2*riskDelay + 1, true, true},
		} {
			var present []finding
			if step.present {
				present = findings
			}
			got := filter.selectLasting(present, riskDelay, hold.Instant(step.at))
			if reported := len(got) == 1 && got[0].Code == code; reported != step.want {
				t.Errorf("at %v: got %v, want %s: %t", step.at, got, code, step.want)
			}
		}
	}
}
