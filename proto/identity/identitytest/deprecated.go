// Package identitytest forwards to internal/identitytest.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package identitytest

import (
	"net"
	"testing"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/internal/identitytest"
	"github.com/witnessd/witnessd/proto/identity"
)

// House is [identitytest.CA].
type House = identitytest.CA

// Behind calls [identitytest.WrapListener].
func Behind(l net.Listener, k *identity.Keeper, accept identity.Accept) (net.Listener, grpc.ServerOption) {
	return identitytest.WrapListener(l, k, accept)
}

// Connect calls [identitytest.Connect].
func Connect(
	t testing.TB, from *identity.Keeper, to *identity.Keeper, expected identity.Accept, accepted identity.Accept,
) (dialed net.Conn, called net.Conn, err error) {
	return identitytest.Connect(t, from, to, expected, accepted)
}

// New calls [identitytest.New].
func New(t testing.TB, witness string) House { return identitytest.New(t, witness) }

// Open calls [identitytest.Open].
func Open(t testing.TB, f identity.Files, kind identity.Kind) *identity.Keeper {
	return identitytest.Open(t, f, kind)
}

// Trust calls [identitytest.Trust].
func Trust(f identity.Files, houses ...House) { identitytest.Trust(f, houses...) }
