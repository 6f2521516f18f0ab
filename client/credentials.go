package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/witnessd/witnessd/internal/identity"
)

// LoadCredentials reads a user's tls.crt, tls.key and ca.crt from a directory, as witnessctl certs user writes them,
// and revoked.crl if it exists. The key must not be readable by others.
//
// The credentials accept any node of the user's witness by its witness:// identity, so they also work with node
// certificates that have no DNS name. The files are read again for each new connection: a renewed certificate needs no
// restart.
func LoadCredentials(dir string) (credentials.TransportCredentials, error) {
	keeper, err := identity.Open(identity.Files{
		Cert: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key"), CA: filepath.Join(dir, "ca.crt"),
	}, identity.User, nil)
	if err == nil {
		err = keeper.OutOfDate()
	}
	if err != nil {
		return nil, fmt.Errorf("load the credentials in %s: %w", dir, err)
	}
	return reloadingCredentials{keeper.Dialer(identity.Only(identity.Node)), keeper}, nil
}

type reloadingCredentials struct {
	credentials.TransportCredentials
	keeper *identity.Keeper
}

func (r reloadingCredentials) ClientHandshake(
	ctx context.Context, authority string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	r.keeper.Reload(ctx)
	return r.TransportCredentials.ClientHandshake(ctx, authority, raw)
}

func (r reloadingCredentials) Clone() credentials.TransportCredentials { return r }

// handshakeError is a TLS failure that retrying cannot fix.
type handshakeError struct{ detail, remedy string }

func (e *handshakeError) Error() string { return e.detail }

// explainHandshake turns the TLS errors that a user can act on into a handshakeError.
func explainHandshake(err error) error {
	if alert := identity.Refusal(err); alert != nil {
		return &handshakeError{
			detail: fmt.Sprintf("the node rejects your certificate (%v): it has expired, it was revoked, or its CA is no "+
				"longer trusted", alert),
			remedy: "get a new one, with the current ca.crt: run witnessctl certs user NAME --role ROLE --renew " +
				"where the CA is",
		}
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return &handshakeError{
			detail: "the endpoint does not use TLS: the node was started with --insecure, or it is not a witness",
			remedy: "check the endpoint; start the node without --insecure, or for tests connect without TLS too",
		}
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return &handshakeError{
			detail: "the node's certificate is from a CA that your ca.crt does not hold",
			remedy: "check the endpoint, and put the witness's current ca.crt beside your certificate",
		}
	}
	return fmt.Errorf("TLS: %w", err)
}

// tlsProbeTimeout limits the probe in explainClosed.
const tlsProbeTimeout = time.Second

// explainClosed explains why an endpoint closed a connection without an error. A node does that to a client without
// TLS, which a TLS handshake then shows. The probe sends no data, so it need not verify the peer.
func (c *Client) explainClosed(ctx context.Context, endpoint string) error {
	unexplained := errors.New("the connection was closed at once: is this the API of a witness?")
	if c.config.Credentials.Info().SecurityProtocol != "insecure" {
		return unexplained
	}
	ctx, cancel := context.WithTimeout(ctx, tlsProbeTimeout)
	defer cancel()
	raw, err := c.config.Dial(ctx, endpoint)
	if err != nil {
		return unexplained
	}
	defer raw.Close()
	probe := tls.Client(raw, &tls.Config{
		MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, NextProtos: []string{identity.HTTP2},
	})
	if probe.HandshakeContext(ctx) != nil {
		return unexplained
	}
	return &handshakeError{
		detail: "the node requires TLS",
		remedy: "connect with a certificate (with witnessctl, leave out --insecure); witnessctl certs user issues one",
	}
}
