package backup

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"time"
)

func TestAcceptPassesSilentClients(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	certificate, _, err := NewCertificate()
	must(err)
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	must(err)
	defer listener.Close()
	var last net.Conn
	for range 40 {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", listener.Addr().String())
		must(err)
		t.Cleanup(func() { _ = conn.Close() })
		last = conn
	}
	go func() {
		sender := tls.Client(last, &tls.Config{InsecureSkipVerify: true})
		_ = WriteFrame(sender, []byte(`{"secret":"s"}`))
		_ = WriteFrame(sender, []byte("data"))
	}()
	conn, _, err := Accept(ctx, listener, &tls.Config{Certificates: []tls.Certificate{certificate}}, "s")
	must(err)
	defer conn.Close()
	if frame, err := ReadFrame(conn, nil); string(frame) != "data" {
		t.Errorf("got %q, %v", frame, err)
	}
}
