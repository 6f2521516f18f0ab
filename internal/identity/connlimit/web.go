package connlimit

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Web is the reason for rejections by a server from [NewHTTPServer].
const Web = "http"

// Limits of the HTTP server. Responses are small, so timeouts are short.
const (
	webReadTimeout        = 2 * time.Second
	webWriteTimeout       = 10 * time.Second
	webIdleTimeout        = time.Minute
	webMaxHeaderBytes     = 16 << 10
	webMaxConnsPerAddress = 512 // connections from one address
	webMaxConns           = 1024
)

// NewHTTPServer returns a plain HTTP server for metrics, health and role endpoints. Clients are unauthenticated, so
// limits apply per address. At a limit the longest idle connection is evicted, so idle connections cannot block
// real requests.
func NewHTTPServer(h http.Handler, turned func(why string), log *slog.Logger) *http.Server {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	v := &webConns{byConn: make(map[net.Conn]*webConn), rejections: reporter{onReject: turned, log: log}}
	return &http.Server{
		Handler: v.wrapHandler(h), ConnContext: v.onConnect, ConnState: v.onStateChange,
		ReadTimeout: webReadTimeout, WriteTimeout: webWriteTimeout, IdleTimeout: webIdleTimeout,
		MaxHeaderBytes: webMaxHeaderBytes,
	}
}

type webConns struct {
	mu         sync.Mutex
	open       connections
	byConn     map[net.Conn]*webConn
	rejections reporter
}

// webConn is a connection to the HTTP server. It is guarded by webConns.mu.
type webConn struct {
	entry
	since     time.Time // accept time, or time of the last response
	inRequest bool      // a request is in progress
}

type webConnKey struct{}

// onConnect is called for each connection before it is served.
func (v *webConns) onConnect(ctx context.Context, raw net.Conn) context.Context {
	v.mu.Lock()
	defer v.mu.Unlock()
	one := &webConn{since: clock.Now()}
	one.entry = entry{raw: raw, quotas: addressQuotas(raw.RemoteAddr(), webMaxConnsPerAddress, webMaxConns),
		idle: one.idleTime}
	out, _ := v.open.addAndEvict(&one.entry, one.since, 0)
	v.byConn[raw] = one
	for _, other := range out {
		_ = other.raw.Close() // its goroutine gets an error
		v.rejections.reportRejection(other.raw, Web, fmt.Errorf("%s: %w", other.quotas[0].name, errTooManyConns))
	}
	return context.WithValue(ctx, webConnKey{}, one)
}

func (v *webConn) idleTime(at time.Time) time.Duration {
	if v.inRequest {
		return 0
	}
	return at.Sub(v.since)
}

func (v *webConns) onStateChange(raw net.Conn, state http.ConnState) {
	if state != http.StateClosed && state != http.StateHijacked {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if one := v.byConn[raw]; one != nil {
		v.open.remove(&one.entry)
		delete(v.byConn, raw)
	}
}

func (v *webConns) wrapHandler(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if one, ok := r.Context().Value(webConnKey{}).(*webConn); ok {
			v.setActive(one, true)
			defer v.setActive(one, false)
		}
		h.ServeHTTP(w, r)
	})
}

func (v *webConns) setActive(one *webConn, yes bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	one.inRequest = yes
	one.since = clock.Now()
}
