//go:build linux

package instance

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/servercert"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// HasAutomaticTLS reports whether a server generates a certificate if it has none, and can prove or verify a
// self-signed one by the password of a login.
func (v Version) HasAutomaticTLS() bool { return !v.IsOlderSeries(Version{11, 4}) }

// TLSArgs returns the arguments that give the server the agent's certificate, unless its options decide about TLS.
// They are not in the agent's option file, where they would override a certificate that the administrator adds later.
//
// A server with automatic TLS gets them too. Its own certificate changes with every start, and names no address.
func (in *Instance) TLSArgs(ctx context.Context, options map[string]string) ([]string, error) {
	if conf.DecidesTLS(options) {
		return nil, nil
	}
	if err := in.ensureCertificate(in.ownHosts(ctx)); err != nil {
		return nil, fmt.Errorf("issue a certificate for the server: %w", err)
	}
	return []string{"--ssl_cert=" + in.certificates.CertificateFile(), "--ssl_key=" + in.certificates.KeyFile()}, nil
}

// ownHosts returns the names and addresses at which a standby connects to this server.
func (in *Instance) ownHosts(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	advertised, _, _ := net.SplitHostPort(in.cfg.Advertise)           // Validate has checked the address.
	addresses, _ := resolver.FromContext(ctx).Lookup(ctx, advertised) // An unknown name has no addresses.
	hosts := []string{advertised}
	for _, address := range addresses {
		hosts = append(hosts, address.String())
	}
	return slices.Compact(hosts)
}

// ensureCertificate replaces a certificate that lacks one of the hosts, because a standby's server compares them.
func (in *Instance) ensureCertificate(hosts []string) error {
	text, err := in.certificates.Ensure(hosts...)
	if err != nil {
		return err
	}
	chain, err := servercert.Parse(text)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(hosts, func(host string) bool { return !conf.NamesHost(chain[0], host) }) {
		return nil
	}
	if err := in.user.Do(func() error { return os.Remove(in.certificates.KeyFile()) }); err != nil {
		return err
	}
	_, err = in.certificates.Ensure(hosts...)
	return err
}

// IsAgentCertificate reports whether a value of ssl_cert is the one from TLSArgs.
func (in *Instance) IsAgentCertificate(file string) bool {
	return file == in.certificates.CertificateFile()
}

// ServerCertificate returns the chain that the running server presents, as PEM, or nothing if it has no TLS. It makes a
// handshake over the socket, because the files may be newer than what the server has loaded.
func (in *Instance) ServerCertificate(ctx context.Context) ([]byte, error) {
	encrypts := false
	err := in.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) (err error) {
		encrypts, err = hasTLS(ctx, s)
		return err
	})
	if err != nil || !encrypts {
		return nil, err
	}
	var chain []*x509.Certificate
	s, err := in.openLocal(func(net.Conn) {}, func(cfg *mysql.Config) {
		cfg.TLS = &tls.Config{
			InsecureSkipVerify: true, // The process at the socket is known to be the server.
			VerifyConnection: func(state tls.ConnectionState) error {
				chain = state.PeerCertificates
				return nil
			},
		}
	})
	if err != nil {
		return nil, err
	}
	defer s.Close()
	if _, err := s.QueryRow(ctx, "select 1"); len(chain) == 0 {
		return nil, errors.Join(errors.New("the server has presented no certificate"), err)
	}
	return servercert.Encode(chain...), nil
}

// hasTLS reports whether a server can complete a handshake. With only ssl_ca, 10.11 offers TLS without a certificate.
func hasTLS(ctx context.Context, s *sqlconn.Session) (bool, error) {
	found, err := s.QueryRow(ctx, "select @@global.have_ssl as enabled, @@global.ssl_cert as certificate, "+
		"@@global.ssl_key as private_key, version() as version")
	if err != nil {
		return false, err
	}
	v, err := ParseVersion(found["version"])
	hasCertificate := found["certificate"] != "" || found["private_key"] != "" || v.HasAutomaticTLS()
	return strings.EqualFold(found["enabled"], "YES") && hasCertificate, err
}

// needsRestartForTLS reports whether a server that is about to become a new pair's primary would get TLS from a
// restart. A server that accepts writes in a pair is never restarted for that.
func (in *Instance) needsRestartForTLS(ctx context.Context, s *sqlconn.Session) (bool, error) {
	if was := in.ReadMeta(); was.Role != "" || was.Torn || in.LossAccepted(was) {
		return false, nil
	}
	found, err := s.QueryRow(ctx, "select "+sqlconn.ReadOnlyColumn)
	if err != nil || found["closed"] == "1" {
		return false, err
	}
	return in.lacksAgentCertificate(ctx, s)
}

// LacksTLSAfterManualStart reports whether somebody else has started the server, which neither accepts writes nor has
// been given a role since, and would get TLS from a restart. Only such a server has the ID from the option files.
func (in *Instance) LacksTLSAfterManualStart(ctx context.Context, s *sqlconn.Session) bool {
	found, err := s.QueryRow(ctx, "select @@global.server_id as id, "+sqlconn.ReadOnlyColumn)
	if err != nil || found["closed"] != "1" {
		return false
	}
	if options, err := in.ReadOptions(ctx); err != nil || options["server_id"] != found["id"] {
		return false
	}
	lacks, _ := in.lacksAgentCertificate(ctx, s) // A server that cannot be queried is left alone.
	return lacks
}

// lacksAgentCertificate reports whether a server runs without TLS, and would get TLSArgs from the agent.
func (in *Instance) lacksAgentCertificate(ctx context.Context, s *sqlconn.Session) (bool, error) {
	if encrypts, err := hasTLS(ctx, s); err != nil || encrypts {
		return false, err
	}
	l, known := in.KnownLayout()
	return known && !conf.DecidesTLS(l.Options), nil
}
