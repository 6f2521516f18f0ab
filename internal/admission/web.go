package admission

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
)

// Web is the reason of those who were rejected by a server of [NewWeb].
const Web = "http"

// Limits of the HTTP server. Responses are small, so timeouts are short.
const (
	webRead    = 2 * time.Second
	webWrite   = 10 * time.Second
	webIdle    = time.Minute
	webHeaders = 16 << 10
	webOfOne   = 512 // connections from one address
	webOfAll   = 1024
)

// NewWeb returns a plain HTTP server for metrics, health and role endpoints. Clients are unauthenticated, so
// limits apply per address. At a limit the longest idle connection is evicted, so idle connections cannot block
// real requests.
func NewWeb(h http.Handler, turned func(why string), log *slog.Logger) *http.Server {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	v := &visitors{there: make(map[net.Conn]*visitor), tell: reporter{turned: turned, log: log}}
	return &http.Server{
		Handler: v.answers(h), ConnContext: v.comes, ConnState: v.goes,
		ReadTimeout: webRead, WriteTimeout: webWrite, IdleTimeout: webIdle, MaxHeaderBytes: webHeaders,
	}
}

type visitors struct {
	mu    sync.Mutex
	open  connections
	there map[net.Conn]*visitor
	tell  reporter
}

// visitor is a connection to a web server. The visitors' mu guards it.
type visitor struct {
	entry
	since    time.Time // it came, or got its last answer
	answered bool      // now
}

type visitorKey struct{}

// comes is called for each connection before it is served.
func (v *visitors) comes(ctx context.Context, raw net.Conn) context.Context {
	v.mu.Lock()
	defer v.mu.Unlock()
	one := &visitor{since: clock.Now()}
	one.entry = entry{raw: raw, places: addresses(raw.RemoteAddr(), webOfOne, webOfAll), idle: one.silence}
	out, _ := v.open.enter(&one.entry, one.since, 0)
	v.there[raw] = one
	for _, other := range out {
		_ = other.raw.Close() // its goroutine learns of it
		v.tell.away(other.raw, Web, fmt.Errorf("%s: %w", other.places[0].name, errCrowded))
	}
	return context.WithValue(ctx, visitorKey{}, one)
}

func (v *visitor) silence(at time.Time) time.Duration {
	if v.answered {
		return 0
	}
	return at.Sub(v.since)
}

func (v *visitors) goes(raw net.Conn, state http.ConnState) {
	if state != http.StateClosed {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if one := v.there[raw]; one != nil {
		v.open.leave(&one.entry)
		delete(v.there, raw)
	}
}

func (v *visitors) answers(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if one, ok := r.Context().Value(visitorKey{}).(*visitor); ok {
			v.answering(one, true)
			defer v.answering(one, false)
		}
		h.ServeHTTP(w, r)
	})
}

func (v *visitors) answering(one *visitor, yes bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	one.answered, one.since = yes, clock.Now()
}
