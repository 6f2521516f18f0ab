package identity

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Keeper holds the local certificate, CAs and CRLs. Replaced files apply to the next connection without a
// restart. Open connections survive the expiry of their certificate, because a date must not stop a primary. They
// are closed if it is revoked or its CA is no longer trusted.
type Keeper struct {
	files   Files
	log     *slog.Logger
	current atomic.Pointer[material]
	// The problems found by the last reload, and whether they keep a file from being used.
	problems atomic.Pointer[string]
	broken   atomic.Bool
	unusable atomic.Pointer[error]

	reading sync.Mutex // serializes reloads

	mu         sync.Mutex
	open       map[*conn]struct{}
	nodeChains map[string][]*x509.Certificate // what each node showed in its last handshake
}

// Open loads the files of an identity of the given kind. An unreadable CRL, or a certificate that peers would
// refuse, is only logged and reported by Trouble, because a restart must not stop a primary.
func Open(f Files, kind Kind, log *slog.Logger) (*Keeper, error) { return f.open(kind, false, log) }

// OpenClient is [Open] for a program that accepts no connections. Its certificate needs no serverAuth, and its CA file
// only the CA of the nodes.
func OpenClient(f Files, kind Kind, log *slog.Logger) (*Keeper, error) {
	return f.open(kind, true, log)
}

func (f Files) open(kind Kind, clientOnly bool, log *slog.Logger) (*Keeper, error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	m, err := f.read(nil)
	if err != nil {
		return nil, err
	}
	if m.self.Kind != kind {
		return nil, fmt.Errorf("certificate %s was issued to %v, but a %s is needed", f.Cert, m.self, kind)
	}
	k := &Keeper{files: f, log: log, open: map[*conn]struct{}{}, nodeChains: map[string][]*x509.Certificate{}}
	m.revoked, err = f.readCRLs(m.signers, nil)
	m.clientOnly = clientOnly
	m.refused = f.checkInUse(m)
	k.current.Store(m)
	if news := k.recordProblems(f.checkNotWritable(), m.refused, err); news != "" {
		log.Error(fileProblemMessage, "error", news)
	}
	if err := k.OutOfDate(); err != nil {
		log.Error("no new connection can be made", "error", err)
	}
	return k, nil
}

// Self returns the local identity. It never changes: Reload rejects a certificate with another identity.
func (k *Keeper) Self() Identity { return k.current.Load().self }

// Authorities returns the currently trusted CA certificates as PEM.
func (k *Keeper) Authorities() []byte { return k.current.Load().trusted }

// Expires returns when the current certificate expires.
func (k *Keeper) Expires() time.Time { return k.current.Load().pair.Leaf.NotAfter }

// How long before expiry a certificate should have been replaced. A host's certificate may renew automatically,
// starting ten days before expiry for a lifetime of one month.
const (
	lastMonth = 30 * 24 * time.Hour
	lastWeek  = 7 * 24 * time.Hour
)

// RenewBy returns when expiry warnings begin. For a lifetime of a few months or less, that is with a quarter
// left, because our agent renews at a third. For a lifetime of days it is a twelfth, because Vault's agent renews
// at a tenth.
func (k *Keeper) RenewBy() time.Time {
	m := k.current.Load()
	if m.self.Kind == Host {
		return renewBy(m.pair.Leaf, lastWeek)
	}
	return renewBy(m.pair.Leaf, lastMonth)
}

// renewBy returns the certificate's expiry minus before, or minus a shorter period if it is short-lived.
func renewBy(c *x509.Certificate, before time.Duration) time.Time {
	lifetime := c.NotAfter.Sub(c.NotBefore)
	share := time.Duration(4)
	if lifetime < 2*lastWeek {
		share = 12
	}
	return c.NotAfter.Add(-min(before, lifetime/share))
}

// OutOfDate returns an error if, by the local clock, peers would refuse the local certificate: it has expired or
// is not yet valid, or a CA in its chain has expired.
func (k *Keeper) OutOfDate() error {
	if ca := k.current.Load().chains.own; ca != nil && clock.Now().After(ca.Expires) {
		return fmt.Errorf("%s: %s", ca.Warning(clock.Now()), ca.Remedy())
	}
	if err := outOfDate(k.current.Load().pair.Leaf); err != nil {
		return fmt.Errorf("the certificate %s of %v %w", k.files.Cert, k.Self(), err)
	}
	return nil
}

// Trouble describes the files that could not be loaded, that peers would refuse or that other users can write. It is
// empty if there are none.
func (k *Keeper) Trouble() string {
	if bad := k.problems.Load(); bad != nil {
		return *bad
	}
	return ""
}

// Broken reports whether a file could not be loaded or would be refused. The next start may then fail, or accept
// revoked certificates.
func (k *Keeper) Broken() bool { return k.broken.Load() }

const fileProblemMessage = "problem with certificate files"

// recordProblems stores the text for Trouble, and returns it if it changed. open names writable files,
// unusable concerns the certificate, key and CAs, and crls the revocation lists.
func (k *Keeper) recordProblems(open, unusable, crls error) (news string) {
	k.broken.Store(unusable != nil || crls != nil)
	k.unusable.Store(&unusable)
	var all []string
	for _, err := range []error{unusable, crls, open} {
		if err != nil {
			all = append(all, strings.ReplaceAll(err.Error(), "\n", "; "))
		}
	}
	text := strings.Join(all, "; ")
	if text != k.Trouble() {
		news = text
	}
	k.problems.Store(&text)
	return news
}

// Keep periodically calls Reload and each of others, until ctx ends.
func (k *Keeper) Keep(ctx context.Context, every time.Duration, others ...func(context.Context)) {
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			k.Reload(ctx)
			for _, check := range others {
				check(ctx)
			}
		}
	}
}

// Reload rereads the files. Certificate, key and CAs are replaced together or not at all; CRLs are handled
// separately. A file that is invalid, or that peers would refuse, changes nothing and is logged once.
func (k *Keeper) Reload(ctx context.Context) {
	k.reading.Lock()
	defer k.reading.Unlock()
	old := k.current.Load()
	next, bad := k.readReplacement(old)
	if bad != nil {
		bad = fmt.Errorf("%w; the previous certificate, key and CAs remain in use", bad)
		next = new(*old)
	}
	var lost error
	next.revoked, lost = k.files.readCRLs(next.signers, old.revoked)
	replaced := next.sum != old.sum
	changed := replaced || !maps.EqualFunc(next.revoked, old.revoked, func(_, _ *revocations) bool { return true })
	if changed {
		next.refused = k.files.checkInUse(next)
	}
	if news := k.recordProblems(k.files.checkNotWritable(), errors.Join(bad, next.refused), lost); news != "" {
		k.log.ErrorContext(ctx, fileProblemMessage, "error", news)
	}
	if !changed {
		return
	}
	k.current.Store(next)
	if replaced {
		k.log.InfoContext(ctx, "certificates replaced", "identity", next.self.URI().String(),
			"expires", next.pair.Leaf.NotAfter)
	} else {
		k.log.InfoContext(ctx, "lists of revoked certificates replaced", "lists", len(next.revoked))
	}
	k.closeUntrusted(ctx, next)
}

// closeUntrusted closes the connections of peers that are no longer trusted. There may be thousands, so it does
// not block handshakes. It sends no TLS close_notify, because a peer that does not read would delay the rest.
func (k *Keeper) closeUntrusted(ctx context.Context, m *material) {
	k.mu.Lock()
	all := slices.Collect(maps.Keys(k.open))
	k.mu.Unlock()
	for _, c := range all {
		if err := m.verifyChain(c.chain, c.use, false); err != nil {
			k.log.WarnContext(ctx, "connection closed", "peer", c.peer.String(), "from", c.RemoteAddr().String(),
				"error", err)
			k.untrackConn(c)
			_ = c.raw.Close() // its user gets an error
			continue
		}
		m.chains.addPeer(c.chain)
	}
}

func (k *Keeper) untrackConn(c *conn) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.open, c)
}

// Accept returns an error if a peer is not allowed.
type Accept func(Identity) error

// Only accepts peers of these kinds.
func Only(kinds ...Kind) Accept {
	return func(i Identity) error {
		if slices.Contains(kinds, i.Kind) {
			return nil
		}
		return fmt.Errorf("%v is not expected here", i)
	}
}

// Named accepts one identity.
func Named(kind Kind, name string) Accept {
	return func(i Identity) error {
		if i.Kind == kind && i.Name == name {
			return nil
		}
		return fmt.Errorf("the peer is %v, not %s %s", i, kind, name)
	}
}

// errOtherWitness means that the peer belongs to another witness with the same CA.
var errOtherWitness = errors.New("it belongs to another witness")

// verifyPeer does all checks of a peer in a handshake. Host names are not verified: addresses may move, and a DNS
// name does not prove an identity.
func (k *Keeper) verifyPeer(chain []*x509.Certificate, use x509.ExtKeyUsage, accept Accept) error {
	m := k.current.Load()
	if err := m.verifyChain(chain, use, true); err != nil {
		return err
	}
	peer, err := Of(chain[0])
	switch {
	case err != nil:
		return err
	case peer.Witness != m.self.Witness:
		return fmt.Errorf("%v of witness %s: %w", peer, peer.Witness, errOtherWitness)
	}
	return accept(peer)
}

// tlsConfig is shared by client and server. Session resumption is off, so every connection is checked against the
// current CAs and CRLs.
func (k *Keeper) tlsConfig(use x509.ExtKeyUsage, accept Accept, protocols []string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: protocols, SessionTicketsDisabled: true,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &k.current.Load().pair, nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &k.current.Load().pair, nil
		},
		ClientAuth: tls.RequireAnyClientCert,
		// The chain is verified below, against the currently trusted CAs. crypto/tls would keep using the CAs from
		// startup, and would require a host name.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if err := k.verifyPeer(s.PeerCertificates, use, accept); err != nil {
				return rejection{err}
			}
			return nil
		},
	}
}

// The key usage required of the peer's certificate, by the local side of the connection.
const (
	clientUse = x509.ExtKeyUsageServerAuth
	serverUse = x509.ExtKeyUsageClientAuth
)

// Client completes a handshake within limit on a connection that this process has opened. It closes raw on an error.
func (k *Keeper) Client(raw net.Conn, limit time.Duration, accept Accept, protocols ...string) (net.Conn, error) {
	c, _, err := k.handshakeWithin(limit, tls.Client(raw, k.tlsConfig(clientUse, accept, protocols)), clientUse, protocols)
	return c, err
}

// Server completes a handshake within limit on an accepted connection and returns the peer. It closes raw on
// error. A nil accept also allows peers without a certificate, whose identity is zero.
func (k *Keeper) Server(raw net.Conn, limit time.Duration, accept Accept, protocols ...string) (net.Conn, Info, error) {
	return k.handshakeWithin(limit, k.serverConn(raw, accept, protocols), serverUse, protocols)
}

// handshakeWithin runs a handshake under a connection deadline, which it clears afterwards.
func (k *Keeper) handshakeWithin(limit time.Duration, t *tls.Conn, use x509.ExtKeyUsage, protocols []string) (
	net.Conn, Info, error,
) {
	if err := t.SetDeadline(clock.Now().Add(limit)); err != nil {
		return nil, Info{}, errors.Join(err, t.NetConn().Close())
	}
	c, info, err := k.runHandshake(t, use, protocols, t.Handshake)
	if err != nil {
		return nil, Info{}, err
	}
	if err := c.SetDeadline(time.Time{}); err != nil {
		return nil, Info{}, errors.Join(err, c.Close())
	}
	return c, info, nil
}

func (k *Keeper) serverConn(raw net.Conn, accept Accept, protocols []string) *tls.Conn {
	config := k.tlsConfig(serverUse, accept, protocols)
	if accept == nil {
		config.ClientAuth = tls.RequestClientCert
		config.VerifyConnection = func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 {
				return nil
			}
			return k.verifyPeer(s.PeerCertificates, serverUse, func(Identity) error { return nil })
		}
	}
	return tls.Server(raw, config)
}

// conn is an open connection with a known peer.
type conn struct {
	net.Conn
	raw    net.Conn // below TLS
	keeper *Keeper
	peer   Identity // zero if the peer sent no certificate
	chain  []*x509.Certificate
	use    x509.ExtKeyUsage
}

func (k *Keeper) runHandshake(t *tls.Conn, use x509.ExtKeyUsage, protocols []string, handshake func() error) (
	*conn, Info, error,
) {
	trusted := k.current.Load()
	if err := handshake(); err != nil {
		return nil, Info{}, errors.Join(k.explainRefusal(err), t.NetConn().Close())
	}
	state := t.ConnectionState()
	if len(protocols) > 0 && !slices.Contains(protocols, state.NegotiatedProtocol) {
		return nil, Info{}, errors.Join(fmt.Errorf("the peer supports none of the protocols %v", protocols), t.Close())
	}
	info := infoOf(state)
	c := &conn{Conn: t, raw: t.NetConn(), keeper: k, chain: state.PeerCertificates, use: use}
	if len(c.chain) == 0 {
		return c, info, nil
	}
	var err error
	c.peer, err = Of(c.chain[0])
	if err != nil {
		return nil, Info{}, errors.Join(err, t.Close())
	}
	info.Peer = c.peer
	k.mu.Lock()
	k.open[c] = struct{}{}
	if c.peer.Kind == Node {
		k.nodeChains[c.peer.Name] = c.chain
	}
	k.mu.Unlock()
	k.current.Load().chains.addPeer(c.chain)
	// A reload during the handshake has missed this connection.
	if m := k.current.Load(); m != trusted {
		if err := m.verifyChain(c.chain, use, false); err != nil {
			return nil, Info{}, errors.Join(err, c.Close())
		}
	}
	return c, info, nil
}

func (c *conn) Close() error {
	c.keeper.untrackConn(c)
	return c.Conn.Close()
}

// Read implements net.Conn. A client first sees the rejection of its certificate here.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	return n, c.keeper.explainRefusal(err)
}

// explainRefusal adds the local certificate's problem to a peer's bare "bad certificate" alert.
func (k *Keeper) explainRefusal(err error) error {
	if Refusal(err) == nil {
		return err
	}
	if own := cmp.Or(k.OutOfDate(), k.current.Load().refused); own != nil {
		return fmt.Errorf("%w: %w", err, own)
	}
	return err
}
