package fence

import (
	"io"
	"testing"
	"time"
)

// BenchmarkKernelRenewal measures the time from Open to the kernel's response: two transactions.
func BenchmarkKernelRenewal(b *testing.B) {
	w := newTestNetwork(b)
	k := w.openKernel(w.kernelOptions())
	mustGuard(b, k, w.newService("main"))
	for b.Loop() {
		openFor(b, k, time.Minute)
	}
	b.ReportMetric(float64(k.Stats().LongestDelay.Microseconds()), "longest-µs")
}

// BenchmarkKernelTraffic measures the rules' overhead for an admitted remote client, for round trips and for a
// stream.
func BenchmarkKernelTraffic(b *testing.B) {
	for name, fenced := range map[string]bool{"without": false, "with": true} {
		w := newTestNetwork(b)
		w.host.startServer(servicePort)
		if fenced {
			k := w.openKernel(w.kernelOptions())
			mustGuard(b, k, w.newService("main"))
			k.Open("main", Right{Endless: true})
			awaitSettled(b, k, "main")
		}
		c, err := w.client.dial(w.host.addrPort(servicePort))
		if err != nil {
			b.Fatal(err)
		}
		defer c.Close()
		b.Run("words/"+name, func(b *testing.B) {
			for b.Loop() {
				if err := roundTrip(c); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run("stream/"+name, func(b *testing.B) {
			_ = c.SetDeadline(time.Time{})
			chunk := make([]byte, 64<<10)
			b.SetBytes(int64(len(chunk)))
			for b.Loop() {
				go func() { _, _ = c.Write(chunk) }()
				if _, err := io.ReadFull(c, make([]byte, len(chunk))); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
