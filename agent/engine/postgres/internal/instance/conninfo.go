//go:build linux

package instance

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
)

// PartnerParams is how this host reaches the partner's instance.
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

// ToolConninfo is what pg_basebackup, pg_rewind and the receiver connect with; they use libpq. The host's addresses
// are looked up here and not by them: a promotion waits for the receiver to end, and a receiver that asks a dead name
// server cannot be interrupted.
func (in *Instance) ToolConninfo(ctx context.Context, address, name string) (map[string]string, error) {
	params, err := in.PartnerParams(address)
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
		"dbname": in.Cfg.Database,
	})
	host := params["host"]
	if net.ParseIP(host) != nil {
		return params, nil
	}
	all, err := in.AddressesOf(ctx, host)
	if err != nil {
		return nil, err
	}
	if !slices.Equal(all, in.knownAddresses(host)) {
		in.RememberAddresses(host, all)
	}
	// One name for each address: certificates and password files go by it.
	params["host"] = strings.Repeat(host+",", len(all)-1) + host
	params["hostaddr"] = strings.Join(all, ",")
	return params, nil
}

// ReceiverConninfo is the mirror's primary_conninfo.
func (in *Instance) ReceiverConninfo(ctx context.Context, address, receiver string) (string, error) {
	params, err := in.ToolConninfo(ctx, address, receiver)
	return sqlconn.DSN(params), err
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
	params, err := in.PartnerParams(address)
	if err != nil {
		return nil, err
	}
	if password != "" {
		params["password"] = password
	}
	params["dbname"] = database
	cfg, err := pgconn.ParseConfig(sqlconn.DSN(params))
	if err != nil {
		return nil, fmt.Errorf("connect to the partner's instance: %w", err)
	}
	host := params["host"]
	all, err := in.AddressesOf(ctx, host)
	if err != nil {
		return nil, err
	}
	// One address for pgconn, which shares one time-out among all that it knows of.
	cfg.LookupFunc = func(context.Context, string) ([]string, error) { return all[:1], nil }
	cfg.DialFunc = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return DialFirst(ctx, network, all, params["port"])
	}
	cfg.RuntimeParams = sqlconn.PortableSessionSettings()
	cfg.RuntimeParams["application_name"] = sqlconn.AgentName
	if replication {
		cfg.RuntimeParams["replication"] = "true"
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("connect to the partner's instance at %s as %s: %w",
			address, in.Cfg.ReplicationUser, err)
	}
	in.PreferAddress(host, conn.Conn().RemoteAddr())
	return conn, nil
}
