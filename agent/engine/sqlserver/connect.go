package sqlserver

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"time"

	mssql "github.com/microsoft/go-mssqldb"
	"github.com/microsoft/go-mssqldb/msdsn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

const (
	// dialTimeout bounds the TCP handshake.
	dialTimeout = 2 * time.Second
	// loginTimeout bounds the whole connection setup, including the login.
	loginTimeout = 4 * time.Second
	// appName identifies the agent in sys.dm_exec_sessions.
	appName = "witness-agent"
)

// connector opens connections. The driver honors a context while dialing but not during login, and a hung server
// accepts connections without responding, so connector aborts the socket at the deadline.
type connector struct {
	cfg     Config
	address string
	target  target
	dial    func(ctx context.Context, network, address string) (net.Conn, error)
}

func newConnector(cfg Config, address string) connector {
	c := connector{cfg: cfg, address: address, target: targetPartner, dial: socket.Dial}
	switch address {
	case cfg.ConnectAddress():
		c.target = targetOwn
	case cfg.ConfigurationReplica:
		c.target = targetConfigurationReplica
	}
	return c
}

var _ driver.Connector = connector{}

// Driver implements driver.Connector and is otherwise unused.
func (c connector) Driver() driver.Driver { return &mssql.Driver{} }

// Connect opens a connection and logs in. It dials before it involves the driver, because how the login is
// protected depends on the socket's remote address.
func (c connector) Connect(ctx context.Context) (driver.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, loginTimeout))
	defer cancel()
	socket, release, err := c.openSocket(ctx)
	if err != nil {
		return nil, fmt.Errorf("log in to %s: %w", c.address, err)
	}
	session, err := c.login(ctx, socket)
	if intact := release(); err == nil && intact {
		return &conn{Conn: session, raw: socket}, nil
	}
	//nolint:errcheck // the driver may have closed it
	socket.Close()
	if err == nil {
		return nil, fmt.Errorf("log in to %s: %w", c.address, ctx.Err())
	}
	return nil, fmt.Errorf("log in to %s: %w", c.address, c.classifyLoginError(ctx, err))
}

// tryLogin logs in and out.
func (c connector) tryLogin(ctx context.Context) error {
	session, err := c.Connect(ctx)
	if err != nil {
		return err
	}
	return session.Close()
}

// openSocket dials. Until release is called, ctx aborts any I/O on the socket. release reports whether it was
// called in time.
func (c connector) openSocket(ctx context.Context) (socket net.Conn, release func() bool, err error) {
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if socket, err = c.dial(dialing, "tcp", c.address); err != nil {
		return nil, nil, err
	}
	return socket, context.AfterFunc(ctx, func() {
		//nolint:errcheck // it fails only on a connection that is closed already, which nobody waits on
		socket.SetDeadline(expiredDeadline())
	}), nil
}

func (c connector) login(ctx context.Context, socket net.Conn) (*mssql.Conn, error) {
	route := routeOf(socket)
	policy := c.cfg.tlsPolicyFor(c.target, route, c.cfg.relay.partnerFingerprint())
	params, err := c.driverConfig(policy, route)
	if err != nil {
		return nil, err
	}
	verifier, err := newVerifier(policy, params.Host)
	if err != nil {
		return nil, fileError{err}
	}
	if c.target == targetPartner {
		verifier.relay = c.cfg.relay
	}
	params.TLSConfig = verifier.tlsConfig()
	inner := mssql.NewConnectorConfig(params)
	inner.Dialer = &dialed{host: params.Host, socket: socket}
	got, err := inner.Connect(ctx)
	if errors.Is(verifier.rejected, ErrOwnInstance) {
		return nil, ErrOwnInstance
	}
	if verifier.rejected != nil {
		return nil, &refusedError{verifier.rejected, policy.certificateAdvice()}
	}
	// The certificate counts even if the password was refused. The partner trusts this agent's report, so an
	// unverified certificate from the network is not relayed.
	if c.target == targetOwn && (err == nil || verifier.seen != "") && (route != routeRemote || !policy.acceptAny) {
		c.cfg.relay.noteLogin(verifier.seen)
	}
	if err != nil {
		return nil, err
	}
	session, ok := got.(*mssql.Conn)
	if !ok {
		return nil, fmt.Errorf("the driver returned an unexpected %T", got)
	}
	return session, nil
}

// driverConfig rereads the password, which may be rotated while the agent runs.
func (c connector) driverConfig(policy tlsPolicy, r route) (msdsn.Config, error) {
	host, portText, err := net.SplitHostPort(c.address)
	if err != nil {
		return msdsn.Config{}, fmt.Errorf("address of the SQL Server: %w", err)
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return msdsn.Config{}, fmt.Errorf("address of the SQL Server: %w", err)
	}
	password, err := c.cfg.readPassword()
	if err != nil {
		return msdsn.Config{}, fileError{err}
	}
	// The driver derives no SPN for a name that a dialer of ours resolves, and without one there is no Kerberos.
	spnHost := host
	if own, err := os.Hostname(); err == nil && r == routeLoopback {
		spnHost = own
	}
	return msdsn.Config{
		Host: host, Port: port, User: c.cfg.User, Password: password, Database: "master", AppName: appName,
		Encryption: policy.encryption, Protocols: []string{"tcp"}, Encoding: msdsn.EncodeParameters{GuidConversion: false},
		ServerSPN: cmp.Or(policy.ServerSPN, fmt.Sprintf("MSSQLSvc/%s:%d", cmp.Or(policy.ServerName, spnHost), port)),
		// The caller retries, after reading the state again.
		DisableRetry: true,
	}, nil
}

// classifyLoginError marks a failed login as a refusal if the server is known to be alive. A failed handshake or
// an unreadable password file does not show that, and must not hide a server that hangs or has died, so the
// server is probed.
func (c connector) classifyLoginError(ctx context.Context, err error) error {
	if _, ok := errors.AsType[*refusedError](err); ok || errors.Is(err, ErrOwnInstance) {
		return err
	}
	if server, ok := errors.AsType[mssql.Error](err); ok {
		if slices.ContainsFunc(errorNumbers(server), showsFailingServer) {
			return err
		}
		return &refusedError{err, adviceErrorLog}
	}
	if ctx.Err() != nil || !c.answersPrelogin(ctx) {
		return err
	}
	if _, ok := errors.AsType[fileError](err); ok {
		return &refusedError{err, adviceFiles}
	}
	return &refusedError{err, adviceHandshake}
}

// answersPrelogin reports whether a server replies to PRELOGIN, the first message of TDS, which holds nothing secret.
func (c connector) answersPrelogin(ctx context.Context) bool {
	socket, release, err := c.openSocket(ctx)
	if err != nil {
		return false
	}
	defer socket.Close()
	defer release()
	prelogin := []byte{
		0x12, 1, 0, 26, 0, 0, 1, 0, // header: PRELOGIN, last packet, 26 bytes
		0, 0, 11, 0, 6, 1, 0, 17, 0, 1, 0xFF, // offsets and lengths of VERSION and ENCRYPTION
		0, 0, 0, 0, 0, 0, 1, // any version; encryption on
	}
	if _, err := socket.Write(prelogin); err != nil {
		return false
	}
	_, err = io.ReadFull(socket, make([]byte, 1))
	return err == nil
}

// readPassword returns the login's password, which never appears in this package's errors.
func (c Config) readPassword() (string, error) {
	switch {
	case c.PasswordFile != "":
		password, err := configfile.ReadSecret(c.PasswordFile)
		if err != nil {
			return "", fmt.Errorf("read password_file: %w", err)
		}
		return password, nil
	case c.PasswordEnv != "":
		password, ok := os.LookupEnv(c.PasswordEnv)
		if !ok {
			return "", fmt.Errorf("password_env: the environment has no %s", c.PasswordEnv)
		}
		return password, nil
	default:
		return "", nil
	}
}

// conn is the driver's connection and its socket.
type conn struct {
	*mssql.Conn
	raw net.Conn
}

// Close closes only the socket. The driver's Close would also return its buffer to a pool, while the reader of an
// abandoned response may still use it, and the next connection would share that buffer.
func (c *conn) Close() error { return c.raw.Close() }

// dialed hands the driver a socket that is connected already, once. The driver dials again when a server redirects the
// login, and would send the password there under a policy that was chosen for this socket.
type dialed struct {
	host   string
	socket net.Conn
}

// HostName keeps the driver from resolving the name.
func (d *dialed) HostName() string { return d.host }

// DialContext returns the socket.
func (d *dialed) DialContext(_ context.Context, _, address string) (net.Conn, error) {
	socket := d.socket
	if socket == nil {
		return nil, fmt.Errorf("the server redirects the login to %s; name the instance itself, not a listener", address)
	}
	d.socket = nil
	return socket, nil
}
