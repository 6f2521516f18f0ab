package nodecmd

import (
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestWatchdog(t *testing.T) {
	for _, tt := range []struct {
		name, variable, usec string
		want                 []string // from two bursts of feeds
		fails                bool
	}{
		{name: "not asked for"},
		{name: "started by the node", variable: "30s", want: []string{"WATCHDOG=1\nREADY=1\nWATCHDOG_USEC=30000000", "WATCHDOG=1"}},
		{name: "WatchdogSec", variable: "30s", usec: "20000000", want: []string{"WATCHDOG=1\nREADY=1\nWATCHDOG_USEC=20000000", "WATCHDOG=1"}},
		{name: "too short", variable: "1s", fails: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			address := &net.UnixAddr{Net: "unixgram", Name: filepath.Join(t.TempDir(), "n")}
			systemd, err := net.ListenUnixgram(address.Net, address)
			if err != nil {
				t.Fatal(err)
			}
			defer systemd.Close()
			t.Setenv("NOTIFY_SOCKET", address.Name)
			t.Setenv("WATCHDOG_USEC", tt.usec)
			t.Setenv(watchdogVariable, tt.variable)
			feed, err := openWatchdog(slog.New(slog.DiscardHandler))
			if (err != nil) != tt.fails {
				t.Fatalf("got error %v", err)
			}
			synctest.Test(t, func(*testing.T) {
				for i := 0; feed != nil && i < 2; i++ {
					feed()
					feed()
					time.Sleep(3 * time.Second)
				}
			})
			if _, err := systemd.WriteToUnix([]byte("end"), address); err != nil {
				t.Fatal(err)
			}
			var got []string
			for buffer := make([]byte, 100); ; {
				n, err := systemd.Read(buffer)
				if err != nil || string(buffer[:n]) == "end" {
					break
				}
				got = append(got, string(buffer[:n]))
			}
			if !slices.Equal(got, tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
