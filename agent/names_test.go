package agent

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// The saved addresses outlast a restart of the agent, so only a name without one is reported at once.
func TestUnresolvedNameIsARisk(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		const risk = "name_unresolved SEVERITY_WARNING"
		a, b := startPair(t, w)
		defer a.stop()
		defer b.stop()
		var resolves atomic.Bool
		b.customize = func(_ *config.Config, o *Options) {
			o.Lookup = func(context.Context, string) ([]netip.Addr, error) {
				if !resolves.Load() {
					return nil, errors.New("timeout")
				}
				return []netip.Addr{partnerAddr}, nil
			}
		}
		b.stop()
		b.start()
		time.Sleep(15 * time.Second)
		b.wantRisks("restarted without a name server", "")
		b.stop()
		if err := os.Remove(filepath.Join(b.agent.config.StateDir, resolver.FileName)); err != nil {
			t.Fatal(err)
		}
		b.start()
		time.Sleep(13 * time.Second)
		b.wantRisks("without an address", risk)
		resolves.Store(true)
		time.Sleep(10 * time.Second)
		b.wantRisks("resolved", "")
	})
}
