package backend

import (
	"context"
	"crypto/x509"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/connlimit"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Caller identifies the client that makes a call.
type Caller struct {
	Identity      identity.Identity // zero without a certificate
	Address       string
	Authenticated bool // false with --insecure, which permits everything
	Forwarded     bool // the call came through another node, which has already set its "by" field
	// Cert is the connection's client certificate; nil if there is none or the call was forwarded.
	Cert *x509.Certificate
}

// LimitKey returns the key for per-caller limits: the identity, or the network of an anonymous caller.
func (c Caller) LimitKey() string {
	if c.Identity.IsZero() {
		return connlimit.NetworkOf(c.Address)
	}
	return c.Identity.URI().String()
}

// CertExpired reports whether a user's certificate has expired. Connections outlive certificates so that an expiry
// cannot stop a primary, but a user needs a valid certificate for every call.
func (c Caller) CertExpired(wall func() int64) bool {
	return c.Identity.Kind == identity.User && c.Cert != nil && wall() > c.Cert.NotAfter.UnixMilli()
}

// callerKey is the context key of the authorized caller.
type callerKey struct{}

// WithCaller returns a context that carries an authorized caller.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns the caller that WithCaller has stored, or the zero Caller.
func CallerOf(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}

// CanAccess reports whether the pair has all of the caller's labels. Other pairs are hidden from the caller
// entirely.
func (b *Backend) CanAccess(c Caller, id pair.ID) bool {
	return b.Ledger.HasLabels(id, c.Identity.Labels)
}
