package agent

import (
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
)

// adoptedDB knows its addresses only after it was found.
type adoptedDB struct {
	*fakeDB
	found atomic.Bool
}

func (d *adoptedDB) ListenAddresses() []netip.Addr {
	if !d.found.Load() {
		return nil
	}
	return []netip.Addr{netip.MustParseAddr("192.0.2.9")}
}

func TestFenceCoversAnAddressThatIsFoundLater(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := w.fencedMirror()
		db := &adoptedDB{fakeDB: h.db}
		h.customize = func(_ *config.Config, o *Options) { o.Engines["main"] = db }
		h.start()
		defer h.stop()
		time.Sleep(5 * time.Second)
		db.found.Store(true)
		time.Sleep(time.Second)
		if s := h.kernel.copyState().guarded; len(s[len(s)-1].Addresses) != 2 {
			t.Errorf("guarded %v", s)
		}
	})
}
