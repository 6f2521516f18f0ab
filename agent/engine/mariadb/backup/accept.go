package backup

import (
	"context"
	"crypto/tls"
	"net"
)

// maxHandshakes limits the connections that Accept examines at once.
const maxHandshakes = 512

// Accept returns the first connection whose header has the secret. Database clients connect to the same port and send
// nothing, so connections are examined side by side. The caller must close the listener.
func Accept(ctx context.Context, listener net.Listener, config *tls.Config, secret string) (*tls.Conn, Header, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	type stream struct {
		conn   *tls.Conn
		header Header
	}
	found := make(chan stream)
	slots := make(chan struct{}, maxHandshakes)
	examine := func(conn *tls.Conn) {
		defer func() { <-slots }()
		if header, err := readHeader(ctx, conn, secret); err == nil {
			select {
			case found <- stream{conn, header}:
				return
			case <-ctx.Done():
			}
		}
		_ = conn.NetConn().Close()
	}
	go func() {
		for {
			slots <- struct{}{}
			conn, err := listener.Accept()
			if err != nil {
				cancel(err)
				return
			}
			go examine(tls.Server(conn, config))
		}
	}()
	select {
	case s := <-found:
		return s.conn, s.header, nil
	case <-ctx.Done():
		return nil, Header{}, context.Cause(ctx)
	}
}
