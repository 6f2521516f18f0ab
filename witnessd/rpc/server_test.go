package rpc

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

// A node that is stopped before or just as it starts serving must still exit and close its port.
func TestStopAsServeBegins(t *testing.T) {
	house := identitytest.New(t, "house")
	for name, keeper := range map[string]*identity.Keeper{"insecure": nil, "tls": house.Keeper(identity.Node, "n1")} {
		t.Run(name, func(t *testing.T) {
			for n := range 20 {
				o := (&quickTerm{ledger: ledger.New(), done: make(chan struct{})}).serverOptions()
				o.Identity = keeper
				s := New(o)
				l := must(net.Listen("tcp", "127.0.0.1:0"))
				if n == 0 {
					s.Stop()
				}
				served := make(chan error, 1)
				go func() { served <- s.Serve(t.Context(), l) }()
				time.Sleep(time.Duration(n) * 50 * time.Microsecond)
				s.Stop()
				if err := <-served; err != nil {
					t.Fatal(err)
				}
				if err := l.Close(); !errors.Is(err, net.ErrClosed) {
					t.Fatalf("the port was still open: %v", err)
				}
			}
		})
	}
}
