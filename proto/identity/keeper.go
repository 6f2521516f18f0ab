package identity

import (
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

	"github.com/witnessd/witnessd/internal/clock"
)

// Keeper holds a party's certificate, and what it trusts, as the files have them now: replaced files are in force
// for the next connection, without a restart. Connections that are open go on, also when the certificate that they
// began with has run out since (no date may stop a primary), but not when it was revoked or its authority is no
// longer trusted.
type Keeper struct {
	files Files
	log   *slog.Logger
	now   atomic.Pointer[material]
	// What was wrong with the files at the last look, and whether that keeps some from being in force.
	bad    atomic.Pointer[string]
	broken atomic.Bool

	reading sync.Mutex // one look at the files at a time

	mu   sync.Mutex
	open map[*conn]struct{}
}

// Open reads the files. kind is what this party must be. A list of revoked certificates that cannot be read does not
// keep a party from starting, for a restart must not stop a primary; Trouble and the log say so.
func Open(f Files, kind Kind, log *slog.Logger) (*Keeper, error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	m, err := f.read(nil)
	if err != nil {
		return nil, err
	}
	if m.self.Kind != kind {
		return nil, fmt.Errorf("certificate %s is of %v, and a %s is needed", f.Cert, m.self, kind)
	}
	k := &Keeper{files: f, log: log, open: map[*conn]struct{}{}}
	m.revoked, err = f.lists(m.signers, nil)
	k.now.Store(m)
	if news := k.note(f.closed(), err); news != "" {
		log.Error(notInOrder, "error", news)
	}
	if err := k.OutOfDate(); err != nil {
		log.Error("no new connection can be made", "error", err)
	}
	return k, nil
}

// Self is who this party is. It never changes: a file with another identity is not taken in.
func (k *Keeper) Self() Identity { return k.now.Load().self }

// Authorities are the certificates, PEM, of those that this party trusts now.
func (k *Keeper) Authorities() []byte { return k.now.Load().trusted }

// Expires is the end of the present certificate.
func (k *Keeper) Expires() time.Time { return k.now.Load().pair.Leaf.NotAfter }

// How long before its end a certificate should have been replaced. That of a host may be renewed by itself, which is
// tried from ten days before the end of a month on.
const (
	lastMonth = 30 * 24 * time.Hour
	lastWeek  = 7 * 24 * time.Hour
)

// RenewBy is when the present certificate should have been replaced: from then on somebody is to be told. Of one that
// lasts a few months or less a quarter is left then, for our agent renews when a third is left. Of one that lasts days
// a twelfth is: Vault's agent renews when a tenth is left.
func (k *Keeper) RenewBy() time.Time {
	m := k.now.Load()
	if m.self.Kind == Host {
		return renewBy(m.pair.Leaf, lastWeek)
	}
	return renewBy(m.pair.Leaf, lastMonth)
}

// renewBy is at most before ahead of a certificate's end, and less for a short-lived one.
func renewBy(c *x509.Certificate, before time.Duration) time.Time {
	lifetime, share := c.NotAfter.Sub(c.NotBefore), time.Duration(4)
	if lifetime < 2*lastWeek {
		share = 12
	}
	return c.NotAfter.Add(-min(before, lifetime/share))
}

// OutOfDate says why, by this machine's clock, peers refuse this party's own certificate in new connections: it has run
// out or has not begun, or a CA certificate of its chain has expired; nil: none of these.
func (k *Keeper) OutOfDate() error {
	if ca := k.now.Load().chains.own; ca != nil && clock.Now().After(ca.Expires) {
		return fmt.Errorf("%s: %s", ca.Warning(clock.Now()), ca.Remedy())
	}
	if err := outOfDate(k.now.Load().pair.Leaf); err != nil {
		return fmt.Errorf("the certificate %s of %v %w", k.files.Cert, k.Self(), err)
	}
	return nil
}

// Trouble says what of the files as they lie there now is not in force, and why, and which of them others may write;
// empty: all are in order.
func (k *Keeper) Trouble() string {
	if bad := k.bad.Load(); bad != nil {
		return *bad
	}
	return ""
}

// Broken says whether something of that is not in force: the next start may fail, or revoked certificates be let in.
func (k *Keeper) Broken() bool { return k.broken.Load() }

const notInOrder = "certificates: not all files are in order"

// note keeps what is wrong with the files for Trouble, and returns it if that is news. Open are those that others may
// write; what else is wrong keeps a file from being in force.
func (k *Keeper) note(open error, faults ...error) (news string) {
	k.broken.Store(errors.Join(faults...) != nil)
	var all []string
	for _, err := range append(faults, open) {
		if err != nil {
			all = append(all, strings.ReplaceAll(err.Error(), "\n", "; "))
		}
	}
	text := strings.Join(all, "; ")
	if text != k.Trouble() {
		news = text
	}
	k.bad.Store(&text)
	return news
}

// Keep looks at the files until ctx ends, and has others look at theirs.
func (k *Keeper) Keep(ctx context.Context, every time.Duration, others ...func(context.Context)) {
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			k.Reload(ctx)
			for _, look := range others {
				look(ctx)
			}
		}
	}
}

// Reload takes the files in as they are now. Certificate, key and authorities are taken together or not at all, and the
// lists of revoked certificates apart from them. What is bad changes nothing and is told once.
func (k *Keeper) Reload(ctx context.Context) {
	k.reading.Lock()
	defer k.reading.Unlock()
	old := k.now.Load()
	next, bad := k.successor(old)
	if bad != nil {
		bad = fmt.Errorf("%w; the former certificate, key and CAs stay in force", bad)
		next = new(*old)
	}
	var lost error
	next.revoked, lost = k.files.lists(next.signers, old.revoked)
	if news := k.note(k.files.closed(), bad, lost); news != "" {
		k.log.ErrorContext(ctx, notInOrder, "error", news)
	}
	replaced := next.sum != old.sum
	if !replaced && maps.EqualFunc(next.revoked, old.revoked, func(_, _ *revocations) bool { return true }) {
		return
	}
	k.now.Store(next)
	if replaced {
		k.log.InfoContext(ctx, "certificates replaced", "identity", next.self.URI().String(),
			"expires", next.pair.Leaf.NotAfter)
	} else {
		k.log.InfoContext(ctx, "lists of revoked certificates replaced", "lists", len(next.revoked))
	}
	k.sweep(ctx, next)
}

// successor reads what is to take old's place.
func (k *Keeper) successor(old *material) (*material, error) {
	m, err := k.files.read(old)
	if err != nil {
		return nil, err
	}
	if !m.self.Equal(old.self) {
		return nil, fmt.Errorf("certificate %s is of %v, and this is %v: restart to change the identity",
			k.files.Cert, m.self,
			old.self)
	}
	if err := outOfDate(m.pair.Leaf); err != nil && outOfDate(old.pair.Leaf) == nil {
		return nil, fmt.Errorf("certificate %s %w", k.files.Cert, err)
	}
	return m, nil
}

// sweep closes the connections of those that are no longer trusted. There may be thousands, and handshakes go on while
// they are judged. It says no farewell to them: one that does not read would hold up the others for as long as that
// takes.
func (k *Keeper) sweep(ctx context.Context, m *material) {
	k.mu.Lock()
	all := slices.Collect(maps.Keys(k.open))
	k.mu.Unlock()
	for _, c := range all {
		if err := m.refuses(c.chain, c.use, false); err != nil {
			k.log.WarnContext(ctx, "connection closed", "peer", c.peer.String(), "from", c.RemoteAddr().String(),
				"error", err)
			k.forget(c)
			_ = c.raw.Close() // whoever uses it learns why
			continue
		}
		m.chains.addPeer(c.chain)
	}
}

func (k *Keeper) forget(c *conn) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.open, c)
}

// Accept says whether a party may be at the other end; nil: it may.
type Accept func(Identity) error

// Only accepts parties of these kinds.
func Only(kinds ...Kind) Accept {
	return func(i Identity) error {
		if slices.Contains(kinds, i.Kind) {
			return nil
		}
		return fmt.Errorf("%v is not expected here", i)
	}
}

// Named accepts one party.
func Named(kind Kind, name string) Accept {
	return func(i Identity) error {
		if i.Kind == kind && i.Name == name {
			return nil
		}
		return fmt.Errorf("%v is there, not %s %s", i, kind, name)
	}
}

// errAlien: another witness of the house.
var errAlien = errors.New("it belongs to another witness")

// check is the whole of what is asked of a peer in a handshake. Names of machines are not: addresses may move, and a
// host's name in DNS says nothing of who may speak for it.
func (k *Keeper) check(chain []*x509.Certificate, use x509.ExtKeyUsage, accept Accept) error {
	m := k.now.Load()
	if err := m.refuses(chain, use, true); err != nil {
		return err
	}
	peer, err := Of(chain[0])
	switch {
	case err != nil:
		return err
	case peer.Witness != m.self.Witness:
		return fmt.Errorf("%v of witness %s: %w", peer, peer.Witness, errAlien)
	}
	return accept(peer)
}

// config is what both sides of a handshake share. Sessions are not resumed: each connection is a look at what is
// trusted now.
func (k *Keeper) config(use x509.ExtKeyUsage, accept Accept, protocols []string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: protocols, SessionTicketsDisabled: true,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &k.now.Load().pair, nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &k.now.Load().pair, nil
		},
		ClientAuth: tls.RequireAnyClientCert,
		// The chain is verified below, against what is trusted at that moment; crypto/tls would hold on to the
		// authorities of the start, and would ask for a machine's name.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			return k.check(s.PeerCertificates, use, accept)
		},
	}
}

// What a peer's certificate must be good for, by what this side of a connection is.
const (
	clientUse = x509.ExtKeyUsageServerAuth
	serverUse = x509.ExtKeyUsageClientAuth
)

// Client completes a handshake within limit on a connection that this party has opened. It closes raw on an error.
func (k *Keeper) Client(raw net.Conn, limit time.Duration, accept Accept, protocols ...string) (net.Conn, error) {
	c, _, err := k.within(limit, tls.Client(raw, k.config(clientUse, accept, protocols)), clientUse, protocols)
	return c, err
}

// Server completes a handshake within limit on a connection that was accepted, and says who is there. It closes raw on
// an error. An accept of nil takes connections without a certificate too: their peer is nobody.
func (k *Keeper) Server(raw net.Conn, limit time.Duration, accept Accept, protocols ...string) (net.Conn, Info, error) {
	return k.within(limit, k.called(raw, accept, protocols), serverUse, protocols)
}

// within bounds a handshake by a deadline on the connection, which it takes off again.
func (k *Keeper) within(limit time.Duration, t *tls.Conn, use x509.ExtKeyUsage, protocols []string) (
	net.Conn, Info, error,
) {
	if err := t.SetDeadline(clock.Now().Add(limit)); err != nil {
		return nil, Info{}, errors.Join(err, t.NetConn().Close())
	}
	c, info, err := k.shake(t, use, protocols, t.Handshake)
	if err != nil {
		return nil, Info{}, err
	}
	if err := c.SetDeadline(time.Time{}); err != nil {
		return nil, Info{}, errors.Join(err, c.Close())
	}
	return c, info, nil
}

func (k *Keeper) called(raw net.Conn, accept Accept, protocols []string) *tls.Conn {
	config := k.config(serverUse, accept, protocols)
	if accept == nil {
		config.ClientAuth = tls.RequestClientCert
		config.VerifyConnection = func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 {
				return nil
			}
			return k.check(s.PeerCertificates, serverUse, func(Identity) error { return nil })
		}
	}
	return tls.Server(raw, config)
}

// conn is an open connection of which the peer is known.
type conn struct {
	net.Conn
	raw    net.Conn // below TLS
	keeper *Keeper
	peer   Identity // nobody: it has shown no certificate
	chain  []*x509.Certificate
	use    x509.ExtKeyUsage
}

func (k *Keeper) shake(t *tls.Conn, use x509.ExtKeyUsage, protocols []string, handshake func() error) (
	*conn, Info, error,
) {
	trusted := k.now.Load()
	if err := handshake(); err != nil {
		return nil, Info{}, errors.Join(k.explained(err), t.NetConn().Close())
	}
	state := t.ConnectionState()
	if len(protocols) > 0 && !slices.Contains(protocols, state.NegotiatedProtocol) {
		return nil, Info{}, errors.Join(fmt.Errorf("the peer speaks none of %v", protocols), t.Close())
	}
	info := infoOf(state)
	c := &conn{Conn: t, raw: t.NetConn(), keeper: k, chain: state.PeerCertificates, use: use}
	if len(c.chain) == 0 {
		return c, info, nil
	}
	var err error
	if c.peer, err = Of(c.chain[0]); err != nil {
		return nil, Info{}, errors.Join(err, t.Close())
	}
	info.Peer = c.peer
	k.mu.Lock()
	k.open[c] = struct{}{}
	k.mu.Unlock()
	k.now.Load().chains.addPeer(c.chain)
	// What came between the handshake and the line above has not seen this connection.
	if m := k.now.Load(); m != trusted {
		if err := m.refuses(c.chain, use, false); err != nil {
			return nil, Info{}, errors.Join(err, c.Close())
		}
	}
	return c, info, nil
}

func (c *conn) Close() error {
	c.keeper.forget(c)
	return c.Conn.Close()
}

// Read is where a client learns that its certificate was refused.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	return n, c.keeper.explained(err)
}

// explained adds to a peer's refusal, which says no more than "bad certificate", what is wrong with this party's own.
func (k *Keeper) explained(err error) error {
	if Refusal(err) == nil {
		return err
	}
	if own := k.OutOfDate(); own != nil {
		return fmt.Errorf("%w: %w", err, own)
	}
	return err
}
