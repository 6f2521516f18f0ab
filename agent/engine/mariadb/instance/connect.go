//go:build linux

package instance

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/go-sql-driver/mysql"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

// PartnerTimeout bounds connecting to the partner.
const PartnerTimeout = 3 * time.Second

// OpenLocal returns a session on the local socket. If the account is named after the instance's OS user, it connects as
// that user, for unix_socket authentication.
func (in *Instance) OpenLocal() (*sqlconn.Session, error) { return in.openLocal(func(net.Conn) {}) }

// openLocal is OpenLocal, and passes each new connection to connected. changes adapt the driver's configuration.
func (in *Instance) openLocal(
	connected func(net.Conn), changes ...func(*mysql.Config),
) (s *sqlconn.Session, err error) {
	cfg := mysql.NewConfig()
	for _, change := range changes {
		change(cfg)
	}
	cfg.User = in.cfg.User
	cfg.Net = "unix"
	cfg.Addr = in.cfg.Socket
	connect := socket.Dial
	if in.cfg.User == in.user.Name {
		connect = in.user.Dial
	}
	cfg.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := connect(ctx, network, address)
		if err != nil {
			return nil, err
		}
		pid, err := in.serverAt(conn)
		if err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		s.SetServerPID(pid)
		connected(conn)
		return conn, nil
	}
	if in.cfg.PasswordFile != "" {
		password, err := in.localPassword()
		if err != nil {
			return nil, fmt.Errorf("password_file: %w", err)
		}
		cfg.Passwd = password
		// The password may have been changed by the time that a session reconnects.
		if err := cfg.Apply(mysql.BeforeConnect(func(_ context.Context, next *mysql.Config) error {
			if password, err := in.localPassword(); err == nil {
				next.Passwd = password
			}
			return nil
		})); err != nil {
			return nil, err
		}
	}
	return sqlconn.Open(cfg, sqlconn.AdminSettings)
}

// WithSession runs work on a local session of its own.
func (in *Instance) WithSession(ctx context.Context, work sqlconn.Func) error {
	s, err := in.OpenLocal()
	if err != nil {
		return err
	}
	defer s.Close()
	return work(ctx, s)
}

// serverAt returns the process that listens at the socket, and fails if another server has taken this one's place.
func (in *Instance) serverAt(conn net.Conn) (int, error) {
	plain, ok := conn.(*net.UnixConn)
	if !ok {
		return 0, errors.New("the connection is not a Unix socket")
	}
	raw, err := plain.SyscallConn()
	if err != nil {
		return 0, err
	}
	var who *unix.Ucred
	var asked error
	if err := raw.Control(func(fd uintptr) {
		who, asked = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}); err != nil || asked != nil {
		return 0, fmt.Errorf("identify the process that listens on %s: %w", in.cfg.Socket, errors.Join(err, asked))
	}
	if IsServer(int(who.Pid), in.cfg.DataDir) {
		return int(who.Pid), nil
	}
	return 0, fmt.Errorf("%w: process %d listens at %s, and it is not the server of %s; give each instance a socket "+
		"of its own", sqlconn.ErrNotReady, who.Pid, in.cfg.Socket, in.cfg.DataDir)
}

// OpenRemote returns a TCP session for one of the replication accounts.
func (in *Instance) OpenRemote(address, user, password string) (*sqlconn.Session, error) {
	cfg := mysql.NewConfig()
	cfg.User = user
	cfg.Passwd = password
	cfg.Net = "tcp"
	cfg.Addr = address
	cfg.DialFunc = socket.Dial
	cfg.Timeout = PartnerTimeout
	if err := in.UseTLS(cfg); err != nil {
		return nil, err
	}
	return sqlconn.Open(cfg)
}

// LogIn connects to a server as the replication account.
func (in *Instance) LogIn(ctx context.Context, address, password string) (*sqlconn.Session, error) {
	return in.logInAs(ctx, address, in.cfg.ReplicationUser, password)
}

// ErrNoStreaming means that an account can log in, but may not read the binlog.
var ErrNoStreaming = errors.New("lacks the privilege REPLICATION SLAVE")

// CheckStreaming fails unless user could replicate from the server at address.
func (in *Instance) CheckStreaming(ctx context.Context, address, user, password string) error {
	s, err := in.logInAs(ctx, address, user, password)
	if err != nil {
		return err
	}
	defer s.Close()
	return checkStreams(ctx, s, address, user)
}

// CheckRejoin fails unless this host could query the server at address and replicate from it.
func (in *Instance) CheckRejoin(ctx context.Context, address, password string) error {
	accounts := conf.Accounts{Shared: in.cfg.ReplicationUser}
	s, err := in.LogIn(ctx, address, password)
	if err != nil {
		return err
	}
	defer s.Close()
	if err := s.TryMonitoring(ctx); err != nil {
		return fmt.Errorf("query %s as %s: %w", address, accounts.Shared, err)
	}
	err = checkStreams(ctx, s, address, accounts.Shared)
	// A server that requires dedicated accounts admits its mirror only as the primary, but replicas at any time.
	if errors.Is(err, ErrNoStreaming) && in.CheckStreaming(ctx, address, accounts.Replica(), password) == nil {
		return nil
	}
	return err
}

func checkStreams(ctx context.Context, s *sqlconn.Session, address, user string) error {
	if allowed, err := s.MayStream(ctx); err != nil {
		return fmt.Errorf("read the privileges of %s at %s: %w", user, address, err)
	} else if !allowed {
		return fmt.Errorf("%s %w at %s", user, ErrNoStreaming, address)
	}
	return nil
}

func (in *Instance) logInAs(ctx context.Context, address, user, password string) (*sqlconn.Session, error) {
	s, err := in.OpenRemote(address, user, password)
	if err != nil {
		return nil, err
	}
	if _, err := s.QueryRow(ctx, "select 1"); err != nil {
		s.Close()
		return nil, fmt.Errorf("connect to %s as %s: %w", address, user, err)
	}
	return s, nil
}

// ConnectPartner logs in to the partner's server. If the local password is missing or rejected, it fetches the password
// from the partner's agent and saves it.
func (in *Instance) ConnectPartner(ctx context.Context, peer engine.Peer) (*sqlconn.Session, error) {
	// The driver bounds only the TCP connect, which succeeds even if the server hangs.
	ctx, cancel := context.WithTimeoutCause(ctx, PartnerTimeout, errors.New("timed out"))
	defer cancel()
	logIn := func(password string) (s *sqlconn.Session, err error) {
		err = in.WithCurrentPin(ctx, peer, func() (err error) {
			s, err = in.LogIn(ctx, peer.Address, password)
			return err
		})
		return s, err
	}
	password, err := in.ReplicationPassword()
	if err != nil && !errors.Is(err, ErrNoPassword) {
		return nil, err
	}
	if err == nil {
		s, err := logIn(password)
		if !errors.Is(err, sqlconn.ErrRefused) || peer.Password == nil {
			return s, err
		}
	}
	if peer.Password == nil {
		return nil, err
	}
	theirs, err := peer.Password(ctx)
	if err != nil {
		return nil, fmt.Errorf("ask the agent at %s for the replication account's password: %w", peer.Host, err)
	}
	if theirs == "" {
		return nil, fmt.Errorf("the agent on %s has no replication password yet; it generates one when its database "+
			"becomes the primary", peer.Host)
	}
	s, err := logIn(theirs)
	if err != nil {
		return nil, err
	}
	if err := in.savePassword(theirs); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}
