package identitytest

import (
	"errors"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/connlimit"
)

// Connect runs a TLS handshake on loopback, and returns both ends and their joined errors.
func Connect(t testing.TB, from, to *identity.Keeper, expected, accepted identity.Accept) (
	dialed, called net.Conn, err error,
) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ended := make(chan error, 1)
	go func() {
		raw, err := l.Accept()
		if err == nil {
			called, _, err = to.Server(raw, 5*time.Second, accepted)
		}
		ended <- err
	}()
	raw, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	dialed, err = from.Client(raw, 5*time.Second, expected)
	err = errors.Join(err, <-ended)
	t.Cleanup(func() {
		for _, c := range []net.Conn{dialed, called} {
			if c != nil {
				_ = c.Close()
			}
		}
	})
	return dialed, called, err
}

// WrapListener wraps l in an admission listener without limits, and returns the matching gRPC option. A nil Keeper
// disables TLS.
func WrapListener(l net.Listener, k *identity.Keeper, accept identity.Accept) (net.Listener, grpc.ServerOption) {
	if k == nil {
		return l, grpc.Creds(insecure.NewCredentials())
	}
	const many = 1 << 20
	return connlimit.Listen(l, connlimit.Options{
		Identity: k, Accept: accept, Protocols: []string{identity.HTTP2}, Turned: func(string) {},
		Limits: connlimit.Limits{
			Shake: 5 * time.Second, ShakesOfOne: many, Shakes: many, Strangers: many,
			OpenOf: func(identity.Identity) int { return many },
		},
	}), grpc.Creds(connlimit.ServerCredentials())
}
