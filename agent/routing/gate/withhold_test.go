package gate

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

func TestWithheldAnswers(t *testing.T) {
	forEachCarrier(t, func(t *testing.T, plain bool) {
		h := newHouse(t, plain, nil)
		for name, end := range map[string]func(){
			"delivered":  func() {},
			"discarded":  func() { h.SetAnswers(lease.AnswersDiscarded) },
			"fenced":     func() { h.Route(Route{}) },
			"lease ends": func() { h.routeLocal(0) },
		} {
			h.routeLocal(time.Minute)
			c := h.dial()
			roundTrip(t, c, "hello")
			h.SetAnswers(lease.AnswersWithheld)
			h.routeLocal(time.Minute)
			_, _ = io.WriteString(c, "commit")
			_ = c.CloseWrite()
			_ = c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
			if got, err := io.ReadAll(c); len(got) > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("%s: read %q, %v while answers are withheld", name, got, err)
			}
			end()
			h.routeLocal(time.Minute)
			h.SetAnswers(lease.AnswersDelivered)
			want := map[string]string{"delivered": "commit"}[name]
			_ = c.SetReadDeadline(time.Now().Add(time.Minute))
			if got, err := io.ReadAll(c); string(got) != want || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("%s: read %q, %v; want %q", name, got, err, want)
			}
		}
	})
}

func TestWithheldSession(t *testing.T) {
	forEachCarrier(t, func(t *testing.T, plain bool) {
		for want, end := range map[string]lease.SessionDecision{"commit": {}, "": {Discard: true}} {
			upstream := make(chan net.Conn, 2)
			h := newHouse(t, plain, func(o *Options) {
				dial := o.Dial
				o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
					c, err := dial(ctx, address)
					upstream <- c
					return c, err
				}
			})
			h.routeLocal(time.Minute)
			writer := h.dial()
			roundTrip(t, writer, "hello")
			seenAs := (<-upstream).LocalAddr().(*net.TCPAddr).AddrPort()
			h.SetSessions(lease.SessionDecision{Withheld: lease.Sessions{{Port: seenAs.Port()}: {}}})
			_, _ = io.WriteString(writer, "commit")
			_ = writer.CloseWrite()
			roundTrip(t, h.dial(), "a reader is served")
			_ = writer.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
			if got, err := io.ReadAll(writer); len(got) > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("read %q, %v while the session is withheld", got, err)
			}
			h.SetSessions(end)
			_ = writer.SetReadDeadline(time.Now().Add(time.Minute))
			if got, err := io.ReadAll(writer); string(got) != want || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("%+v: read %q, %v; want %q", end, got, err, want)
			}
		}
	})
}
