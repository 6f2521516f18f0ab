package routing

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/routing/vip"
)

func TestFailedSaveOfAddressesIsRetried(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "missing")
	synctest.Test(t, func(t *testing.T) {
		v := virtualIPs{
			Keeper: new(vip.Keeper), clients: new(vip.Tracker), log: slog.New(slog.DiscardHandler),
			savedPath: filepath.Join(dir, "main.vip"),
		}
		for range 2 {
			v.recordPartnerAddresses("p-1", []string{"192.0.2.1"})
			time.Sleep(saveRetryDelay + time.Second)
			if err := os.MkdirAll(dir, 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := os.Stat(v.savedPath); err != nil {
			t.Error(err)
		}
	})
}
