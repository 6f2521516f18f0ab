//go:build linux

package instance

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/go-sql-driver/mysql"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/servercert"
)

// Pin is what this host knows about the TLS of another host's server. Only an answer of that host's agent changes it,
// so nothing that happens at the database's port can lower the protection.
type Pin struct {
	// Certificates is the server's chain as PEM. It is stored, so that a standby can reconnect while that agent is down.
	Certificates []byte
	// Plain is true if the agent has answered without a certificate. With neither field set, nothing is known.
	Plain bool
	// OldAgent is true if that answer came from a release that provides none.
	OldAgent bool
}

// IsKnown reports whether the server's agent has ever answered.
func (p Pin) IsKnown() bool { return len(p.Certificates) > 0 || p.Plain }

// Pin returns what is known about the server at address. It reads the disk only until that has succeeded once.
func (in *Instance) Pin(address string) (Pin, error) {
	known, found := in.pins.Load(address)
	if !found {
		text, err := in.pinFiles.Read(address, func() ([]byte, error) { return in.certificates.Pinned(address) })
		if err == nil && len(text) > 0 {
			_, err = servercert.Parse(text)
		}
		if err != nil {
			return Pin{}, fmt.Errorf("%w for %s: %w", errPinUnreadable, address, err)
		}
		known, _ = in.pins.LoadOrStore(address, Pin{Certificates: text})
	}
	pin, _ := known.(Pin)
	return pin, nil
}

var errPinUnreadable = errors.New("cannot read the stored certificate")

// PinFile returns the file by which this host's server verifies the server at address.
func (in *Instance) PinFile(address string) string { return in.certificates.PinFile(address) }

// SavePin makes sure that PinFile is up to date.
func (in *Instance) SavePin(address string) error {
	pin, err := in.Pin(address)
	switch {
	case err != nil:
		return err
	case len(pin.Certificates) == 0:
		return in.certificates.Unpin(address)
	}
	return in.certificates.Pin(address, pin.Certificates)
}

// UpdatePin asks the peer's agent for its server's certificate, and reports whether the pin has changed. It does
// nothing if replication_tls is set, or if there is no agent to ask.
func (in *Instance) UpdatePin(ctx context.Context, peer engine.Peer) (changed bool, err error) {
	if in.cfg.ReplicationTLS.CA != "" || peer.Certificate == nil {
		return false, nil
	}
	text, err := peer.Certificate(ctx)
	pin := Pin{Certificates: text, Plain: len(text) == 0, OldAgent: errors.Is(err, errors.ErrUnsupported)}
	if err != nil && !pin.OldAgent {
		return false, err
	}
	was, _ := in.Pin(peer.Address) // An unreadable pin is replaced.
	in.pins.Store(peer.Address, pin)
	if was.IsKnown() && bytes.Equal(was.Certificates, text) {
		return false, nil
	}
	// The agent's logins must not depend on free space. A standby saves the pin again before its server needs the file.
	_ = in.SavePin(peer.Address)
	return true, nil
}

// CompletePin is UpdatePin for a peer that has no certificate pinned.
func (in *Instance) CompletePin(ctx context.Context, peer engine.Peer) error {
	if pin, err := in.Pin(peer.Address); err == nil && len(pin.Certificates) > 0 {
		return nil
	}
	_, err := in.UpdatePin(ctx, peer)
	return err
}

// requireFirstPin fails until a new partner's agent has answered. An impostor could request the password in an
// unverified login, or relay the login to the real server. An earlier partner without a stored pin replicates in clear
// text anyway, and must go on while its agent is down.
func (in *Instance) requireFirstPin(ctx context.Context, peer engine.Peer) error {
	isEarlierPartner := peer.Host != "" && peer.Host == in.partnerAtStart
	if pin, _ := in.Pin(peer.Address); pin.IsKnown() || isEarlierPartner {
		return nil
	}
	if _, err := in.UpdatePin(ctx, peer); err != nil {
		return fmt.Errorf("no login is made at %s until its agent has sent the server's certificate: %w", peer.Host, err)
	}
	return nil
}

// WithCurrentPin runs a login at the peer's server. It repeats the login once if an outdated pin has made it fail.
func (in *Instance) WithCurrentPin(ctx context.Context, peer engine.Peer, logIn func() error) error {
	if err := in.requireFirstPin(ctx, peer); err != nil {
		return err
	}
	used, _ := in.Pin(peer.Address) // The login reports an unreadable one.
	err := logIn()
	if err == nil || !in.mayBeOutdated(peer.Address, err) {
		return err
	}
	changed, errUpdate := in.UpdatePin(ctx, peer)
	current, _ := in.Pin(peer.Address) // Another login may have updated it first.
	if changed || !bytes.Equal(current.Certificates, used.Certificates) {
		return logIn()
	}
	if errUpdate != nil {
		return fmt.Errorf("%w; %s", err, errUpdate.Error()) // The login's error decides what callers do.
	}
	return err
}

// mayBeOutdated reports whether another pin could avoid a login's error. A server that requires TLS refuses a login
// without it as it does a wrong password.
func (in *Instance) mayBeOutdated(address string, err error) bool {
	if errors.Is(err, servercert.ErrMismatch) || errors.Is(err, mysql.ErrNoTLS) || errors.Is(err, errPinUnreadable) {
		return true
	}
	pin, _ := in.Pin(address) // The login has read it.
	return len(pin.Certificates) == 0 && sqlconn.IsLoginError(err)
}

// UseTLS makes every connection of a session use the TLS settings that apply to its address at that time.
func (in *Instance) UseTLS(cfg *mysql.Config) error {
	return cfg.Apply(mysql.BeforeConnect(func(_ context.Context, next *mysql.Config) (err error) {
		if in.cfg.ReplicationTLS.CA != "" {
			next.TLS, err = in.ConfiguredTLS(next.Addr)
			return err
		}
		pin, err := in.Pin(next.Addr)
		switch {
		case err != nil || pin.Plain:
		case len(pin.Certificates) > 0:
			next.TLS, err = servercert.PinningConfig(pin.Certificates)
		default:
			// This is the own server, or one for which requireFirstPin makes an exception.
			next.TLS = &tls.Config{InsecureSkipVerify: true}
			next.AllowFallbackToPlaintext = true
		}
		return err
	}))
}

// ConfiguredTLS returns what replication_tls prescribes for a connection to address, or nil if it is not set.
func (in *Instance) ConfiguredTLS(address string) (*tls.Config, error) {
	// All addresses share one result, so that the first connection to a new partner does not wait for a hung disk.
	shared, err := in.tlsConfig.Read("", func() (*tls.Config, error) { return conf.ClientTLS(in.cfg.ReplicationTLS) })
	if err != nil || shared == nil {
		return nil, err
	}
	config := shared.Clone()
	config.ServerName, _, _ = net.SplitHostPort(address) // Validated with the configuration.
	return config, nil
}
