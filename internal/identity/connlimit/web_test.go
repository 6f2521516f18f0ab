package connlimit_test

import (
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity/connlimit"
)

// TestWeb: a request is answered although idle connections from its address exceed the limit, even if they arrive
// during the request.
func TestWeb(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	const connections = 600
	var turned atomic.Int64
	asked, saturated := make(chan struct{}), make(chan struct{})
	server := connlimit.NewHTTPServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			close(asked)
			<-saturated
		}
		_, _ = io.WriteString(w, "ok")
	}), func(why string) {
		if why != connlimit.Web {
			t.Errorf("rejected for %q", why)
		}
		turned.Add(1)
	}, nil)
	server.ReadTimeout, server.WriteTimeout = time.Minute, time.Minute // only the limit may close a connection
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = server.Serve(l)
	}()
	defer func() {
		_ = server.Close()
		<-served
	}()
	get := func(path string) {
		r, err := http.Get("http://" + l.Addr().String() + path)
		if err != nil {
			t.Errorf("%s: %v", path, err)
			return
		}
		defer r.Body.Close()
		if body, err := io.ReadAll(r.Body); err != nil || string(body) != "ok" {
			t.Errorf("%s: %q, %v", path, body, err)
		}
	}
	slow := make(chan struct{})
	go func() {
		defer close(slow)
		get("/slow")
	}()
	<-asked
	for range connections {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	for end := time.Now().Add(10 * time.Second); turned.Load() < connections-512 && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	get("/")
	close(saturated)
	<-slow
	if turned.Load() < connections-512 {
		t.Errorf("%d of %d were rejected", turned.Load(), connections)
	}
}
