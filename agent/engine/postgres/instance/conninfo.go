//go:build linux

package instance

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/servercert"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/resolver"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

// PartnerParams returns the configured connection parameters for the partner's instance, without its pin.
func (in *Instance) PartnerParams(address string) (map[string]string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("partner's address %q must be host:port: %w", address, err)
	}
	params := map[string]string{
		"host": host, "port": port, "user": in.Cfg.ReplicationUser, "connect_timeout": "3",
	}
	if in.Cfg.ReplicationPassfile != "" {
		params["passfile"] = in.Cfg.ReplicationPassfile
	}
	maps.Copy(params, in.Cfg.ReplicationTLS)
	return params, nil
}

// ToolConninfo returns the libpq parameters for pg_basebackup, pg_rewind and the WAL receiver. The agent resolves the
// host itself, because a promotion waits for the receiver to exit, and a receiver that is blocked on DNS cannot be
// interrupted.
func (in *Instance) ToolConninfo(ctx context.Context, address, name string) (map[string]string, error) {
	params, err := in.PartnerParams(address)
	if err != nil {
		return nil, err
	}
	maps.Copy(params, map[string]string{
		"application_name": name, "keepalives_idle": "5", "keepalives_interval": "2",
		"keepalives_count": "3", "tcp_user_timeout": "5000",
		// A vanished partner holds its slot, and so blocks a rejoin, until wal_sender_timeout. JIT would spend seconds on
		// pg_rewind's file listing on a busy host. Timeouts meant for clients must not interrupt it.
		"options": "-c wal_sender_timeout=5s -c jit=off -c idle_session_timeout=0 -c statement_timeout=0",
		// Not used by the WAL receiver, but by PostgreSQL 17's slot sync worker.
		"dbname": in.Cfg.Database,
	})
	host := params["host"]
	p, err := in.findPartner(address)
	if err != nil {
		return nil, err
	}
	maps.Copy(params, p.libpqParams(host, clock.Now()))
	if net.ParseIP(host) != nil {
		return params, nil
	}
	all, err := sqlconn.Lookup(ctx, host) // libpq tries them in order, and the one that last answered is first
	if err != nil {
		return nil, fmt.Errorf("look up the partner's address: %w", err)
	}
	// Repeat the name for each address: certificates and password files are matched against it.
	params["host"] = strings.Repeat(host+",", len(all)-1) + host
	params["hostaddr"] = strings.Join(all, ",")
	return params, nil
}

// ReceiverConninfo returns the mirror's primary_conninfo.
func (in *Instance) ReceiverConninfo(ctx context.Context, address, receiver string) (string, error) {
	params, err := in.ToolConninfo(ctx, address, receiver)
	return sqlconn.DSN(params), err
}

// ReceiverFiles returns the files that libpq may open when the WAL receiver connects, configured or by default.
func (in *Instance) ReceiverFiles() []string {
	files := in.Cfg.ReplicationTLS
	defaults := filepath.Join(in.User.Home, ".postgresql")
	return []string{
		cmp.Or(in.Cfg.ReplicationPassfile, filepath.Join(in.User.Home, ".pgpass")),
		cmp.Or(files["sslrootcert"], filepath.Join(defaults, "root.crt")),
		cmp.Or(files["sslcert"], filepath.Join(defaults, "postgresql.crt")),
		cmp.Or(files["sslkey"], filepath.Join(defaults, "postgresql.key")),
	}
}

// DialPartner connects to the partner's instance: to a database, or with replication set for replication
// commands.
func (in *Instance) DialPartner(
	ctx context.Context, address, database string, replication bool,
) (*pgconn.PgConn, error) {
	conn, err := in.DialPartnerWith(ctx, address, database, replication, "")
	if sqlconn.HasCode(err, sqlconn.CodeNoPassword) {
		return in.dialWithVerified(ctx, address, database, replication, err)
	}
	return conn, err
}

// DialPartnerWith is DialPartner with a password instead of the password file's, unless it is empty.
func (in *Instance) DialPartnerWith(
	ctx context.Context, address, database string, replication bool, password string,
) (*pgconn.PgConn, error) {
	p, err := in.findPartner(address)
	if err != nil {
		return nil, err
	}
	l := login{address: address, database: database, replication: replication, password: password, trust: p.trust}
	conn, err := in.dialLogin(ctx, l)
	isOutdated := errors.Is(err, errUnverified) || errors.Is(err, errNoBinding)
	if !isOutdated || p.peer.Certificate == nil {
		return conn, err
	}
	// The certificate may have been renewed, or the host reinstalled.
	if unanswered := in.refreshPartner(ctx, p, true); unanswered != nil {
		return nil, fmt.Errorf("%w; %s", err, unanswered.Error()) // Callers judge the server by the first error only.
	}
	if p, err = in.findPartner(address); err != nil {
		return nil, err
	}
	l.trust = p.trust
	return in.dialLogin(ctx, l)
}

// login describes one connection to a partner.
type login struct {
	address, database string
	replication       bool
	password          string // "" for the password file's
	trust             trust
	inClear           bool // for the test of pg_hba.conf only
}

var (
	errUnverified = errors.New("the server could not be verified")
	errNoBinding  = errors.New("the server does not ask for SCRAM with channel binding")
)

func (in *Instance) dialLogin(ctx context.Context, l login) (*pgconn.PgConn, error) {
	var sslmode string
	switch {
	case l.inClear:
		sslmode = "disable"
	case l.trust.isPinned():
		sslmode = "require"
	}
	cfg, err := in.partnerConfig(ctx, l.address, l.database, sslmode)
	if err != nil {
		return nil, err
	}
	cfg.Password = cmp.Or(l.password, cfg.Password)
	cfg.LookupFunc = resolver.SkipLookup
	cfg.DialFunc = socket.Dial
	cfg.RuntimeParams = sqlconn.PortableSessionSettings()
	cfg.RuntimeParams["application_name"] = sqlconn.AgentName
	if l.replication {
		cfg.RuntimeParams["replication"] = "true"
	}
	explain := func(err error) error { return err }
	if l.trust.isPinned() {
		explain = requirePin(cfg, l.trust)
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("connect to the partner's instance at %s as %s: %w",
			l.address, in.Cfg.ReplicationUser, explain(err))
	}
	return conn, nil
}

// requirePin makes a connection accept only the pinned server. The returned function adds errUnverified or errNoBinding
// to the connection's error, if that is the cause.
func requirePin(cfg *pgconn.Config, t trust) (explain func(error) error) {
	var isVerified atomic.Bool
	cfg.TLSConfig.InsecureSkipVerify = true
	cfg.TLSConfig.VerifyPeerCertificate = nil
	cfg.TLSConfig.VerifyConnection = func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 || !s.PeerCertificates[0].Equal(t.chain[0]) {
			return servercert.ErrMismatch
		}
		isVerified.Store(true)
		return nil
	}
	if t.basis == basisBinding {
		cfg.ChannelBinding = "require"
	}
	return func(err error) error {
		_, isRefusal := errors.AsType[*pgconn.PgError](err)
		switch {
		case sqlconn.Unreachable(err), !sqlconn.LoginRefused(err):
			return err
		case !isVerified.Load():
			return fmt.Errorf("%w: %w", errUnverified, err)
		case t.basis == basisBinding && !isRefusal && sqlconn.ServerAnswered(err):
			return fmt.Errorf("%w: %w", errNoBinding, err)
		}
		return err
	}
}

// ClientCertificate returns the certificate with which this host logs in at the partner, or nil. Like a connection, it
// does not wait for a hung disk.
func (in *Instance) ClientCertificate(ctx context.Context, address string) *x509.Certificate {
	cfg, err := in.partnerConfig(ctx, address, in.Cfg.Database, "")
	if err != nil {
		return nil
	}
	return pgconf.ClientCertificate(cfg)
}

// partnerConfig returns the settings of a connection. sslmode, unless it is "", replaces the configured verification.
func (in *Instance) partnerConfig(ctx context.Context, address, database, sslmode string) (*pgconn.Config, error) {
	params, err := in.PartnerParams(address)
	if err != nil {
		return nil, err
	}
	params["dbname"] = database
	if sslmode != "" {
		params["sslmode"], params["sslrootcert"] = sslmode, ""
	}
	var cfg *pgconn.Config
	if database == in.Cfg.Database {
		cfg, err = in.configs.Parse(ctx, sqlconn.DSN(params))
	} else { // No failover waits for such a connection, and the databases may be many.
		cfg, err = pgconf.ParseConnString(sqlconn.DSN(params))
	}
	if err != nil {
		return nil, fmt.Errorf("connect to the partner's instance: %w", err)
	}
	return cfg, nil
}

// ReplicationRule returns the pg_hba.conf rule that admits another host, which connects the way this one does.
func (in *Instance) ReplicationRule(database string, from net.IP) string {
	kind := "host"
	bits := "/128"
	method := "scram-sha-256"
	if mode := in.Cfg.ReplicationTLS["sslmode"]; mode == "require" || strings.HasPrefix(mode, "verify-") {
		kind = "hostssl"
	}
	if database != "replication" {
		database = sqlconn.QuoteName(database)
	}
	if from.To4() != nil {
		bits = "/32"
	}
	if in.Cfg.ReplicationPassfile == "" && in.Cfg.ReplicationTLS["sslcert"] != "" {
		method = "cert"
	}
	role := sqlconn.QuoteName(in.Cfg.ReplicationUser)
	return strings.Join([]string{kind, database, role, from.String() + bits, method}, " ")
}
