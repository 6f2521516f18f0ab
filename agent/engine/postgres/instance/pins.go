//go:build linux

package instance

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/servercert"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Only a partner's agent can change what is pinned for it, over the authenticated link. It is asked when there is no
// pin, and when the server fails the check. A pin is stored, so that neither a failover nor a reboot waits for
// the link.

const (
	// fetchTimeout bounds the question to the partner's agent. It leaves a probe time for its logins.
	fetchTimeout = 1500 * time.Millisecond
	// retestInterval is how often the logins are tried again at a partner that could not be verified. The server logs
	// each refusal.
	retestInterval = 30 * time.Second
)

// Certificates returns the directory with this server's certificate and its pins.
func (in *Instance) Certificates() *servercert.Store {
	in.pins.mu.Lock()
	defer in.pins.mu.Unlock()
	if in.pins.store == nil {
		in.pins.store = servercert.NewStore(in.Cfg.DataDir+agentfile.TLS, in.User)
	}
	return in.pins.store
}

// IgnorePins is for a program that has no link to the partner's agent, and so could not replace an outdated pin.
func (in *Instance) IgnorePins() {
	in.pins.mu.Lock()
	defer in.pins.mu.Unlock()
	in.pins.ignored = true
}

// RemoveCertificates deletes the agent's certificate for this server, and all pins.
func (in *Instance) RemoveCertificates() error {
	err := in.Certificates().RemoveAll()
	in.pins.mu.Lock()
	defer in.pins.mu.Unlock()
	in.pins.partners = nil
	return err
}

// HasPinnedPartner reports whether another host of the pair is known to use TLS.
func (in *Instance) HasPinnedPartner() bool {
	in.pins.mu.Lock()
	defer in.pins.mu.Unlock()
	for _, p := range in.pins.partners {
		if p.isPinned() {
			return true
		}
	}
	return false
}

// usesPins is false if replication_tls has an sslmode, which leaves the verification to the administrator.
func (in *Instance) usesPins() bool {
	in.pins.mu.Lock()
	defer in.pins.mu.Unlock()
	return !in.pins.ignored && in.Cfg.ReplicationTLS["sslmode"] == ""
}

// findPartner returns a copy of what is known about the server at address. Only the first call reads files.
func (in *Instance) findPartner(address string) (partner, error) {
	if !in.usesPins() {
		return partner{}, nil
	}
	in.pins.mu.Lock()
	isLoaded := in.pins.partners[address] != nil
	in.pins.mu.Unlock()
	var stored trust
	if !isLoaded {
		var err error
		if stored, err = in.loadTrust(address); err != nil {
			return partner{}, err
		}
	}
	return in.updatePartner(address, func(p *partner) {
		if !p.isKnown() {
			p.trust = stored
		}
	}), nil
}

func (in *Instance) updatePartner(address string, update func(*partner)) partner {
	in.pins.mu.Lock()
	defer in.pins.mu.Unlock()
	if in.pins.partners == nil {
		in.pins.partners = map[string]*partner{}
	}
	if in.pins.partners[address] == nil {
		in.pins.partners[address] = &partner{}
	}
	update(in.pins.partners[address])
	return *in.pins.partners[address]
}

func (in *Instance) basisFile(address string) string {
	return in.Certificates().PinFile(address) + ".basis"
}

// loadTrust takes a damaged pin for none, so that the partner's agent is asked again.
func (in *Instance) loadTrust(address string) (trust, error) {
	store := in.Certificates()
	pin, pinErr := store.Pinned(address)
	text, basisErr := store.ReadFile(in.basisFile(address))
	if err := errors.Join(pinErr, basisErr); err != nil {
		return trust{}, err
	}
	chain, _ := servercert.Parse(pin)
	return trust{chain: chain, file: store.PinFile(address), basis: basis(text)}, nil
}

// saveTrust writes the files that differ. If it fails, the result has no file, and libpq does without.
func (in *Instance) saveTrust(ctx context.Context, address string, t trust) trust {
	store := in.Certificates()
	var err error
	if t.isPinned() {
		t.file, err = store.PinFile(address), store.Pin(address, servercert.Encode(t.chain...))
	} else {
		err = store.Unpin(address)
	}
	if err == nil {
		err = store.WriteFile(in.basisFile(address), []byte(t.basis))
	}
	if err != nil {
		t.file = ""
		in.Log.WarnContext(ctx, "could not store the partner's certificate", slog.Any("error", err))
	}
	return t
}

// VerifyPartner prepares connections to a peer, by asking its agent for the server's certificate unless that is pinned
// and usable. It fails only if that agent has never answered. No data may then be fetched from the peer, because
// cutting the link would be enough to get it in clear text.
func (in *Instance) VerifyPartner(ctx context.Context, peer engine.Peer) error {
	if peer.Certificate == nil || !in.usesPins() {
		return nil
	}
	if _, err := in.findPartner(peer.Address); err != nil {
		return err
	}
	p := in.updatePartner(peer.Address, func(p *partner) { p.peer = peer })
	if p.isVerified(splitHostPort(peer.Address)[0], clock.Now()) {
		return nil
	}
	if err := in.refreshPartner(ctx, p, false); err != nil && !p.isKnown() {
		return fmt.Errorf("verify the server of %s: %w", peer.Host, err)
	}
	return nil
}

// RestorePin writes a partner's pin again if its file was deleted or changed. The agent would not notice, but libpq
// reads the file for every connection.
func (in *Instance) RestorePin(ctx context.Context, address string) {
	if p, err := in.findPartner(address); err == nil && p.isPinned() {
		saved := in.saveTrust(ctx, address, p.trust)
		in.updatePartner(address, func(p *partner) { p.file = saved.file })
	}
}

// refreshPartner asks the partner's agent, and adopts its answer. hasFailed is true if the server has failed the check.
func (in *Instance) refreshPartner(ctx context.Context, p partner, hasFailed bool) error {
	limited, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, fetchTimeout))
	offered, err := p.peer.Certificate(limited)
	cancel()
	next := partner{peer: p.peer, trust: trust{basis: basisUnpinned}, offered: string(offered)}
	isRecent := next.offered == p.offered && clock.Since(p.testedAt) < retestInterval
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		next.obstacle = "its agent is of an earlier release"
		next.remedy = "upgrade the agent of " + p.peer.Host
	case err != nil:
		return err
	case len(offered) == 0:
		next.obstacle = "its server offers no TLS that the agent can use"
		next.remedy = "the agent's log on " + p.peer.Host + " gives the reason"
	case isRecent && !hasFailed:
		return nil
	default:
		if err := in.tryPin(ctx, &next, p.isPinned()); err != nil {
			return err
		}
	}
	if !next.isPinned() {
		next.trust = in.saveTrust(ctx, p.peer.Address, next.trust)
	}
	in.updatePartner(p.peer.Address, func(p *partner) { *p = next })
	switch {
	case next.isPinned() && !slices.EqualFunc(next.chain, p.chain, (*x509.Certificate).Equal):
		in.Log.InfoContext(ctx, "pinned the certificate of the partner's server", slog.String("partner", p.peer.Host),
			slog.String("subject", next.chain[0].Subject.String()))
	case !next.isPinned() && p.isPinned():
		in.Log.WarnContext(ctx, "replication is no longer protected", slog.String("partner", p.peer.Host),
			slog.String("why", next.obstacle))
	}
	return nil
}

// tryPin pins the offered certificates, and finds out how libpq can verify the server.
//
// A partner that was never pinned stays so if its pg_hba.conf admits this host only without TLS, because insisting
// would stop a replication that works. Such a rule is no reason to give up a pin.
func (in *Instance) tryPin(ctx context.Context, p *partner, wasPinned bool) error {
	chain, err := servercert.Parse([]byte(p.offered))
	if err != nil {
		return fmt.Errorf("read the answer of its agent: %w", err)
	}
	address := p.peer.Address
	pinned := trust{chain: chain}
	p.testedAt = clock.Now()
	if !wasPinned && in.admitsOnlyClearText(ctx, address, pinned) {
		p.obstacle = "its pg_hba.conf admits this host only without TLS"
		p.remedy = fmt.Sprintf("on %s, let the first rule that matches admit %s with TLS",
			p.peer.Host, in.Cfg.ReplicationUser)
		return nil
	}
	pinned = in.saveTrust(ctx, address, pinned)
	if pinned.verifyMode(splitHostPort(address)[0], clock.Now()) == "" {
		binds, err := in.bindsChannel(ctx, address, pinned)
		if err != nil {
			return err
		}
		if binds {
			pinned.basis = basisBinding
			pinned = in.saveTrust(ctx, address, pinned)
		}
	}
	p.trust = pinned
	return nil
}

// tryLogin makes one of the two logins of a rejoin, and disconnects.
func (in *Instance) tryLogin(ctx context.Context, l login) error {
	l.database = in.Cfg.Database
	conn, err := in.dialLogin(ctx, l)
	if err == nil {
		sqlconn.CloseConn(ctx, conn)
	}
	return err
}

// admitsOnlyClearText reports whether the verified server refuses a login for no other reason than TLS. A missing
// password does not matter, because the rules are checked first.
func (in *Instance) admitsOnlyClearText(ctx context.Context, address string, pinned trust) bool {
	for _, replication := range []bool{true, false} {
		refusesTLS := func() bool {
			err := in.tryLogin(ctx, login{address: address, replication: replication, trust: pinned})
			return sqlconn.HasCode(err, sqlconn.CodeNoLogin)
		}
		if !refusesTLS() {
			continue
		}
		err := in.tryLogin(ctx, login{address: address, replication: replication, inClear: true})
		isAdmitted := err == nil || sqlconn.HasCode(err, sqlconn.CodeNoPassword)
		if isAdmitted && refusesTLS() { // The rule for a new replica may have been added between the two logins.
			return true
		}
	}
	return false
}

// bindsChannel reports whether the server asks for SCRAM with channel binding at both logins. A refusal of the
// rewind's login decides nothing, because the pair can work without that one.
func (in *Instance) bindsChannel(ctx context.Context, address string, pinned trust) (bool, error) {
	pinned.basis = basisBinding
	for _, replication := range []bool{true, false} {
		err := in.tryLogin(ctx, login{address: address, replication: replication, trust: pinned})
		if errors.Is(err, errNoBinding) {
			return false, nil
		}
		if replication && err != nil && !sqlconn.HasCode(err, sqlconn.CodeNoPassword) {
			return false, err
		}
	}
	return true, nil
}

// CheckProtection returns a finding if replication from a peer would not be encrypted and verified, or nil.
func (in *Instance) CheckProtection(peer engine.Peer) *warning.PartnerError {
	p, err := in.findPartner(peer.Address)
	switch {
	case err != nil:
		return &warning.PartnerError{
			Kind: warning.ReplicationUnverified,
			Text: fmt.Sprintf("cannot read the stored certificate of %s: %v", peer.Host, err),
		}
	case p.isVerified(splitHostPort(peer.Address)[0], clock.Now()):
		return nil
	case p.isPinned():
		return &warning.PartnerError{
			Kind: warning.ReplicationUnverified,
			Text: fmt.Sprintf("replication from %s is encrypted, but PostgreSQL cannot verify that server: its certificate "+
				"has expired, lacks its issuer, does not name %s or could not be stored here",
				peer.Host, splitHostPort(peer.Address)[0]),
			Remedy: fmt.Sprintf("replace that certificate, or use scram-sha-256 for %s in pg_hba.conf", in.Cfg.ReplicationUser),
		}
	case p.obstacle != "":
		return &warning.PartnerError{
			Kind:   warning.ReplicationUnencrypted,
			Text:   fmt.Sprintf("replication from %s is not verified, and may be in clear text: %s", peer.Host, p.obstacle),
			Remedy: p.remedy,
		}
	}
	return nil
}
