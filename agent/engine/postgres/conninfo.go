//go:build linux

package postgres

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// dsn writes a connection string.
func dsn(params map[string]string) string {
	var b strings.Builder
	for _, key := range slices.Sorted(maps.Keys(params)) {
		value := strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(params[key])
		fmt.Fprintf(&b, "%s='%s' ", key, value)
	}
	return strings.TrimSpace(b.String())
}

// partnerParams is how this host reaches the partner's instance.
func (e *Engine) partnerParams(address string) (map[string]string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("partner's address %q must be host:port: %w", address, err)
	}
	params := map[string]string{
		"host": host, "port": port, "user": e.cfg.ReplicationUser, "connect_timeout": "3",
	}
	if e.cfg.ReplicationPassfile != "" {
		params["passfile"] = e.cfg.ReplicationPassfile
	}
	maps.Copy(params, e.cfg.ReplicationTLS)
	return params, nil
}

// toolConninfo is what pg_basebackup, pg_rewind and the receiver connect with; they use libpq. The host's addresses
// are looked up here and not by them: a promotion waits for the receiver to end, and a receiver that asks a dead name
// server cannot be interrupted.
func (e *Engine) toolConninfo(ctx context.Context, address, name string) (map[string]string, error) {
	params, err := e.partnerParams(address)
	if err != nil {
		return nil, err
	}
	maps.Copy(params, map[string]string{
		"application_name": name, "keepalives_idle": "5", "keepalives_interval": "2",
		"keepalives_count": "3", "tcp_user_timeout": "5000",
		// A partner that is gone without a word holds its slot, and with it the way back, until this has passed. And
		// pg_rewind's question for all files looks so costly that PostgreSQL would compile it first, for seconds on a
		// busy host. What the administrator has set for clients must not end it halfway.
		"options": "-c wal_sender_timeout=5s -c jit=off -c idle_session_timeout=0 -c statement_timeout=0",
		// The receiver has no use for it; PostgreSQL 17's worker that keeps logical slots in step connects there.
		"dbname": e.cfg.Database,
	})
	host := params["host"]
	if net.ParseIP(host) != nil {
		return params, nil
	}
	all, err := e.addressesOf(ctx, host)
	if err != nil {
		return nil, err
	}
	if !slices.Equal(all, e.knownAddresses(host)) {
		e.rememberAddresses(host, all)
	}
	// One name for each address: certificates and password files go by it.
	params["host"] = strings.Repeat(host+",", len(all)-1) + host
	params["hostaddr"] = strings.Join(all, ",")
	return params, nil
}

// receiverConninfo is the mirror's primary_conninfo.
func (e *Engine) receiverConninfo(ctx context.Context, address, receiver string) (string, error) {
	params, err := e.toolConninfo(ctx, address, receiver)
	return dsn(params), err
}

// dialPartner connects to the partner's instance: to a database, or with replication set for replication
// commands.
func (e *Engine) dialPartner(
	ctx context.Context, address, database string, replication bool,
) (*pgconn.PgConn, error) {
	conn, err := e.dialPartnerWith(ctx, address, database, replication, "")
	if hasCode(err, codeNoPassword) {
		return e.dialWithVerified(ctx, address, database, replication, err)
	}
	return conn, err
}

// dialPartnerWith is dialPartner with a password instead of the password file's, unless it is empty.
func (e *Engine) dialPartnerWith(
	ctx context.Context, address, database string, replication bool, password string,
) (*pgconn.PgConn, error) {
	params, err := e.partnerParams(address)
	if err != nil {
		return nil, err
	}
	if password != "" {
		params["password"] = password
	}
	params["dbname"] = database
	cfg, err := pgconn.ParseConfig(dsn(params))
	if err != nil {
		return nil, fmt.Errorf("connect to the partner's instance: %w", err)
	}
	host := params["host"]
	all, err := e.addressesOf(ctx, host)
	if err != nil {
		return nil, err
	}
	// One address for pgconn, which shares one time-out among all that it knows of.
	cfg.LookupFunc = func(context.Context, string) ([]string, error) { return all[:1], nil }
	cfg.DialFunc = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return dialFirst(ctx, network, all, params["port"])
	}
	cfg.RuntimeParams = portableSessionSettings()
	cfg.RuntimeParams["application_name"] = agentName
	if replication {
		cfg.RuntimeParams["replication"] = "true"
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("connect to the partner's instance at %s as %s: %w",
			address, e.cfg.ReplicationUser, err)
	}
	e.prefer(host, conn.Conn().RemoteAddr())
	return conn, nil
}
