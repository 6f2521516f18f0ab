package gate

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/need"
)

// After a half-close by either side, the other direction keeps working.
func TestHalfClose(t *testing.T) {
	forEachCarrier(t, func(t *testing.T, plain bool) {
		for _, size := range []int{0, 5, blockSize, 3 << 20} {
			for _, first := range []string{"client", "database"} {
				t.Run(fmt.Sprint(first, " ", size), func(t *testing.T) {
					h := newHouse(t, plain, nil)
					arrivals := h.db.acceptedConns()
					h.routeLocal(time.Minute)
					a := h.dial()
					b := nextConn(t, arrivals)
					if first == "database" {
						a, b = b, a
					}
					for _, end := range []struct{ from, to *net.TCPConn }{{a, b}, {b, a}} {
						go func() {
							_, _ = end.from.Write(bytes.Repeat([]byte("x"), size))
							_ = end.from.CloseWrite()
						}()
						_ = end.to.SetReadDeadline(time.Now().Add(waitTimeout))
						if got, err := io.ReadAll(end.to); err != nil || len(got) != size {
							t.Fatalf("%d bytes, %v; want %d", len(got), err, size)
						}
					}
					eventually(t, "the relay is closed", func() bool { return h.clients.Load() == 0 })
				})
			}
		}
	})
}

// Data arrives unchanged in both directions, for any write sizes and pauses.
func TestBytes(t *testing.T) {
	need.Time(t)
	forEachCarrier(t, func(t *testing.T, plain bool) {
		h := newHouse(t, plain, nil)
		arrivals := h.db.acceptedConns()
		h.routeLocal(time.Minute)
		var all sync.WaitGroup
		for i := range 8 {
			c := h.dial()
			server := nextConn(t, arrivals)
			for j, ends := range [][2]*net.TCPConn{{c, server}, {server, c}} {
				all.Go(func() { transferRandom(t, uint64(2*i+j), ends[0], ends[1]) })
			}
		}
		all.Wait()
		eventually(t, "all relays are closed", func() bool { return h.clients.Load() == 0 })
	})
}

func transferRandom(t *testing.T, seed uint64, from, to *net.TCPConn) {
	random := rand.New(rand.NewPCG(seed, 1))
	sent, got := sha256.New(), sha256.New()
	go func() {
		noise := make([]byte, 2<<20)
		for i := range noise {
			noise[i] = byte(random.Uint32())
		}
		for range 60 {
			b := noise[random.IntN(1000):]
			b = b[:1+random.IntN(1<<(1+random.IntN(20)))]
			sent.Write(b)
			if _, err := from.Write(b); err != nil {
				t.Error(err)
			}
			if random.IntN(4) == 0 {
				time.Sleep(time.Duration(random.IntN(2000)) * time.Microsecond)
			}
		}
		_ = from.CloseWrite()
	}()
	slow := rand.New(rand.NewPCG(seed, 2))
	buf := make([]byte, 100<<10)
	for {
		n, err := to.Read(buf[:1+slow.IntN(len(buf))])
		got.Write(buf[:n])
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Error(err)
			return
		}
		if slow.IntN(50) == 0 {
			time.Sleep(time.Millisecond)
		}
	}
	if !bytes.Equal(sent.Sum(nil), got.Sum(nil)) {
		t.Errorf("transfer %d: data is corrupt", seed)
	}
}

// A slow reader applies backpressure to its sender without blocking other connections.
func TestSlowReader(t *testing.T) {
	need.Time(t)
	forEachCarrier(t, func(t *testing.T, plain bool) {
		const streams = 12
		h := newHouse(t, plain, nil)
		arrivals := h.db.acceptedConns()
		h.routeLocal(time.Minute)
		before := heapBytes()
		var clients []*net.TCPConn
		written := make(chan int, streams)
		chunk := make([]byte, 64<<10)
		for range streams {
			c := h.dial()
			clients = append(clients, c)
			server := nextConn(t, arrivals)
			go func() {
				n, still := 0, 0
				for still < 5 { // until there is no progress for a second
					_ = server.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
					m, err := server.Write(chunk)
					n += m
					still++
					if m > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
						still = 0
					}
				}
				_ = server.CloseWrite()
				written <- n
			}()
		}
		total := 0
		for range streams {
			total += <-written
		}
		grown := heapBytes() - before
		t.Logf("%d MB are in flight on %d connections; the heap has grown by %d KB", total>>20, streams, grown>>10)
		// One block per connection plus the spares. The rest is in the kernel's bounded buffers.
		if limit := int64(streams*2*blockSize + 4<<20); grown > limit {
			t.Errorf("the heap has grown by %d, want at most %d", grown, limit)
		}
		h.db.setHandler(func(c net.Conn) {
			defer c.Close()
			_, _ = io.Copy(c, c)
		})
		roundTrip(t, h.dial(), "hello")
		arrived := 0
		for _, c := range clients {
			_ = c.SetReadDeadline(time.Now().Add(waitTimeout))
			n, err := io.Copy(io.Discard, c)
			if err != nil {
				t.Fatal(err)
			}
			arrived += int(n)
		}
		if arrived != total {
			t.Errorf("%d bytes have arrived of %d", arrived, total)
		}
	})
}

func heapBytes() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapInuse)
}

// A reset propagates to the other side, even while writes are blocked.
func TestPeerBreaks(t *testing.T) {
	for _, state := range []string{"idle", "its reader is slow", "it reads slowly"} {
		for _, first := range []string{"client", "database"} {
			t.Run(first+" breaks when "+state, func(t *testing.T) {
				h := newHouse(t, false, nil)
				arrivals := h.db.acceptedConns()
				h.routeLocal(time.Minute)
				a := h.dial()
				b := nextConn(t, arrivals)
				// Until data has passed, the gate may still be dialing, and would treat a reset as a failed attempt
				// and retry.
				passBytes(t, a, b)
				if first == "database" {
					a, b = b, a
				}
				if state != "idle" {
					from := a
					if state == "it reads slowly" {
						from = b
					}
					_ = from.SetWriteDeadline(time.Now().Add(300 * time.Millisecond))
					if _, err := io.Copy(from, zeros{}); !errors.Is(err, os.ErrDeadlineExceeded) {
						t.Fatal(err)
					}
				}
				resetConn(a)
				eventually(t, "the relay is closed", func() bool { return h.clients.Load() == 0 })
				mustReset(t, b)
				if s := h.Stats(); s.Cuts != 0 {
					t.Errorf("counted as cut: %+v", s)
				}
			})
		}
	}
}

// passBytes sends a message through the gate.
func passBytes(t *testing.T, from, to net.Conn) {
	t.Helper()
	word := []byte("hello")
	if _, err := from.Write(word); err != nil {
		t.Fatal(err)
	}
	_ = to.SetReadDeadline(time.Now().Add(waitTimeout))
	if _, err := io.ReadFull(to, word); err != nil {
		t.Fatal(err)
	}
	_ = to.SetReadDeadline(time.Time{})
}

// The rest of a partly written message survives the reuse of the loop's block.
func TestSlowReaderOfMessages(t *testing.T) {
	forEachCarrier(t, func(t *testing.T, plain bool) {
		h := newHouse(t, plain, func(o *Options) { o.Threads = 1 })
		arrivals := h.db.acceptedConns()
		h.routeLocal(time.Minute)
		chatter := h.dial()
		answerer := nextConn(t, arrivals)
		go func() { _, _ = io.Copy(answerer, answerer) }()
		slow := h.dial()
		server := nextConn(t, arrivals)
		message := bytes.Repeat([]byte("message "), 1000) // less than a block
		sent := 0
		for {
			_ = server.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
			n, err := server.Write(message)
			if sent += n; err != nil {
				break
			}
			roundTrip(t, chatter, "something else")
		}
		got := make([]byte, len(message))
		for left := sent; left > 0; left -= len(got) {
			got = got[:min(left, len(got))]
			_ = slow.SetReadDeadline(time.Now().Add(waitTimeout))
			if _, err := io.ReadFull(slow, got); err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(got, message[:len(got)]) {
				t.Fatalf("data is corrupt %d bytes before the end", left)
			}
		}
	})
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { return len(b), nil }

// A stopped gate leaks no descriptors or goroutines, however its connections ended.
func TestNothingIsLeft(t *testing.T) {
	forEachCarrier(t, func(t *testing.T, plain bool) {
		run := func() {
			h := newHouse(t, plain, nil)
			other := newHouse(t, plain, nil)
			arrivals := h.db.acceptedConns()
			h.routeLocal(time.Minute)
			var mine []net.Conn
			for i := range 30 {
				c := h.dial()
				server := nextConn(t, arrivals)
				mine = append(mine, c, server)
				go func() { _, _ = io.CopyN(server, zeros{}, 4<<20) }()
				switch i % 3 {
				case 0:
					_, _ = io.CopyN(io.Discard, c, 4<<20)
					_ = c.Close()
					_ = server.Close()
				case 1:
					resetConn(c)
				}
			}
			h.Route(Route{})
			h.routeToPartner(other)
			mine = append(mine, h.dial())
			// More than one, if the lease ended while a connection to the database was being made.
			eventually(t, "a client waits at the other gate", func() bool { return other.Stats().Waiting >= 1 })
			h.stop()
			other.stop()
			h.db.close()
			other.db.close()
			for _, c := range mine {
				_ = c.Close()
			}
		}
		run()
		files, routines := countDescriptors(t), runtime.NumGoroutine()
		for range 3 {
			run()
		}
		eventually(t, fmt.Sprintf("%d goroutines and %d descriptors are left", routines, files), func() bool {
			return runtime.NumGoroutine() <= routines && countDescriptors(t) <= files
		})
	})
}

func countDescriptors(t *testing.T) int {
	dir, err := os.Open("/dev/fd")
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	entries, err := dir.Readdirnames(0)
	if err != nil {
		t.Fatal(err)
	}
	return len(entries)
}
