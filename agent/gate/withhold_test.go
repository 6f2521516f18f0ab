package gate

import (
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
)

func TestWithheldAnswers(t *testing.T) {
	forEachCarrier(t, func(t *testing.T, plain bool) {
		h := newHouse(t, plain, nil)
		for name, end := range map[string]func(){
			"delivered":  func() {},
			"discarded":  func() { h.SetAnswers(hold.AnswersDiscarded) },
			"fenced":     func() { h.Route(Route{}) },
			"lease ends": func() { h.routeLocal(0) },
		} {
			h.routeLocal(time.Minute)
			c := h.dial()
			roundTrip(t, c, "hello")
			h.SetAnswers(hold.AnswersWithheld)
			h.routeLocal(time.Minute)
			_, _ = io.WriteString(c, "commit")
			_ = c.CloseWrite()
			_ = c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
			if got, err := io.ReadAll(c); len(got) > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("%s: read %q, %v while answers are withheld", name, got, err)
			}
			end()
			h.routeLocal(time.Minute)
			h.SetAnswers(hold.AnswersDelivered)
			want := map[string]string{"delivered": "commit"}[name]
			_ = c.SetReadDeadline(time.Now().Add(time.Minute))
			if got, err := io.ReadAll(c); string(got) != want || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("%s: read %q, %v; want %q", name, got, err, want)
			}
		}
	})
}
