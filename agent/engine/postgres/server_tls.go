//go:build linux

package postgres

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/servercert"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

// A server whose own configuration leaves ssl off gets TLS from the agent, by a reload, when a partner first asks for
// its certificate. The settings are in a file beside the certificate, outside the data directory, and rest.conf
// includes that file while it exists. A clone or a backup thus takes neither the key nor settings that need it. The
// agent withdraws the file as soon as the administrator turns ssl on.

const (
	// tlsRetryInterval is how long the agent waits after its settings had no effect, unless the configuration changes.
	tlsRetryInterval = 5 * time.Minute
	// tlsPolls is how often the server is tried after the reload. The postmaster reloads before it accepts another client.
	tlsPolls = 10
)

var _ engine.CertificateProvider = (*Engine)(nil)

// ServerCertificate implements [engine.CertificateProvider]. It turns TLS on if the server has none.
func (e *Engine) ServerCertificate(ctx context.Context) ([]byte, error) {
	r, err := e.currentRun()
	if err != nil {
		return nil, err
	}
	if r == nil || !r.Governed() || !e.inst.HasGate() {
		return nil, errors.New("its server is stopped, or not under the agent's control yet")
	}
	chain, err := e.readServedChain(ctx)
	if err == nil && chain == nil {
		if err = e.turnTLSOn(ctx, r, e.checkRulesForTLS); err == nil {
			chain, err = e.readServedChain(ctx)
		}
	}
	if obstacle, ok := errors.AsType[tlsObstacle](err); ok {
		e.logTLSObstacle(ctx, obstacle)
		return nil, nil
	}
	return chain, err
}

// tlsObstacle is a lasting reason why the server has no usable TLS.
type tlsObstacle struct{ error }

func (e *Engine) logTLSObstacle(ctx context.Context, obstacle tlsObstacle) {
	s := &e.inst.OwnTLS
	s.Lock()
	defer s.Unlock()
	if s.Logged != obstacle.Error() {
		s.Logged = obstacle.Error()
		e.log.WarnContext(ctx, "replication from this server is not protected by TLS", slog.Any("error", obstacle))
	}
}

// readServedChain returns the certificates that the server presents, or nil if it declines TLS. Its files are no
// substitute: they may have been replaced since the last reload.
func (e *Engine) readServedChain(ctx context.Context) ([]byte, error) {
	host := e.inst.ListenHost()
	if engine.IsWildcardHost(host) {
		host = loopbackFor(host)
	}
	conn, err := socket.Dial(ctx, "tcp", net.JoinHostPort(host, e.inst.ListenPort()))
	if err != nil {
		return nil, fmt.Errorf("read the server's certificate: %w", err)
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	answer := make([]byte, 1)
	if _, err = conn.Write([]byte("\x00\x00\x00\x08\x04\xd2\x16\x2f")); err == nil { // An SSLRequest.
		_, err = io.ReadFull(conn, answer)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the server's certificate: %w", err)
	case answer[0] == 'N':
		return nil, nil
	case answer[0] != 'S':
		return nil, errors.New("read the server's certificate: it cannot start a session now")
	}
	session := tls.Client(conn, &tls.Config{InsecureSkipVerify: true}) // The connection does not leave this host.
	err = session.HandshakeContext(ctx)
	switch {
	case err == nil:
		defer session.Close()
		return servercert.Encode(session.ConnectionState().PeerCertificates...), nil
	case ctx.Err() == nil && sqlconn.LoginRefused(err): // One side has rejected the other's ciphers or certificate.
		return nil, tlsObstacle{fmt.Errorf("the agent cannot use the server's TLS settings: %w", err)}
	}
	return nil, fmt.Errorf("read the server's certificate: %w", err)
}

func loopbackFor(wildcard string) string {
	if wildcard == "::" {
		return "::1"
	}
	return "127.0.0.1"
}

// tlsFile returns the path of the agent's TLS settings.
func (e *Engine) tlsFile() string { return e.inst.Certificates().Path(pgconf.TLSFile) }

// restTextWithTLS returns rest.conf. It names the TLS settings only while they exist, because the server logs a missing
// file at every reload.
func (e *Engine) restTextWithTLS() string {
	if !filesys.Exists(e.tlsFile()) {
		return e.restTextNow()
	}
	return e.restTextNow() + "include_if_exists " + pgconf.Quote(e.tlsFile()) + "\n"
}

// checkTLSChoice returns why the administrator's configuration leaves no room for the agent's TLS settings, or nil.
func (e *Engine) checkTLSChoice() error {
	if e.cfg.ReplicationTLS["sslmode"] == "disable" {
		return errors.New("replication_tls has sslmode: disable")
	}
	if _, isSet := e.cfg.Settings["ssl"]; isSet {
		return errors.New("the agent's settings include ssl")
	}
	if pgconf.IsOn(e.readHostSettings()["ssl"]) {
		return errors.New("ssl is on in the server's configuration, but not in effect; reload it, and see its log")
	}
	return nil
}

// changedRuleSQL finds a pg_hba.conf rule under which a client that connects now would be treated differently with TLS.
// Most clients prefer TLS, and not all of them try again without it. $1 is the replication role.
const changedRuleSQL = `with rules as (select row_number() over () as n, * from pg_hba_file_rules)
	select r.line_number, r.type from rules r
	where r.type = 'hostnossl' and r.auth_method <> 'reject'
		or r.type = 'hostssl' and exists (select from rules later
			where later.n > r.n and later.type = 'host' and later.auth_method <> 'reject' and later.user_name <> array[$1]
				and (later.auth_method, later.options) is distinct from (r.auth_method, r.options))
	order by r.n limit 1`

// checkRulesForTLS fails if turning TLS on could lock out a client. Rules that were written since the server first had
// the agent's certificate expect TLS.
func (e *Engine) checkRulesForTLS(ctx context.Context, r *postmaster.Run) error {
	if filesys.Exists(e.inst.Certificates().CertificateFile()) {
		return nil
	}
	rows, err := e.warningConn.Query(ctx, r, changedRuleSQL, e.cfg.ReplicationUser)
	if err != nil || len(rows) == 0 {
		return err
	}
	return tlsObstacle{fmt.Errorf("the %s rule in line %s of pg_hba.conf could lock out clients if ssl were on; "+
		"make it a host rule, or give the server a certificate and set ssl = on", rows[0].Text(1), rows[0].Text(0))}
}

// turnTLSOn gives the agent's TLS settings to a running server that declines TLS. check may be nil.
func (e *Engine) turnTLSOn(
	ctx context.Context, r *postmaster.Run, check func(context.Context, *postmaster.Run) error,
) error {
	s := &e.inst.OwnTLS
	s.Lock()
	defer s.Unlock()
	if chain, err := e.readServedChain(ctx); err != nil || chain != nil {
		return err // Another call was first.
	}
	if err := e.checkTLSChoice(); err != nil {
		return tlsObstacle{err}
	}
	ineffective := tlsObstacle{errors.New("the server does not turn ssl on; remove any setting of ssl or its files from " +
		"postgresql.auto.conf, the command line and below the agent's include, and see the server log")}
	attempt := r.ID + e.readTLSSettings()
	if s.FailedFor == attempt && clock.Since(s.FailedAt) < tlsRetryInterval {
		return ineffective
	}
	if check != nil {
		if err := check(ctx, r); err != nil {
			return err
		}
	}
	if err := e.writeTLSFile(); err != nil {
		return tlsObstacle{errors.Join(err, e.inst.Certificates().RemoveFile(e.tlsFile()))}
	}
	if err := e.reloadTLS(r); err != nil {
		return err
	}
	for range tlsPolls {
		chain, err := e.readServedChain(ctx)
		if chain != nil {
			e.log.InfoContext(ctx, "turned TLS on", slog.String("file", e.tlsFile()))
			return nil
		}
		if err = errors.Join(err, postmaster.Pause(ctx)); err != nil {
			return err
		}
	}
	// Settings that fail at a reload would keep the server from starting.
	s.FailedFor = attempt
	s.FailedAt = clock.Now()
	if err := e.withdrawTLS(r); err != nil {
		return err
	}
	return ineffective
}

// readTLSSettings returns the administrator's settings that concern TLS, as text.
func (e *Engine) readTLSSettings() string {
	settings := e.readHostSettings()
	maps.DeleteFunc(settings, func(name, _ string) bool { return !strings.HasPrefix(name, "ssl") })
	return fmt.Sprint(settings)
}

// writeTLSFile writes the agent's TLS settings, and issues its certificate if that is missing.
func (e *Engine) writeTLSFile() error {
	store := e.inst.Certificates()
	host, _, _ := net.SplitHostPort(e.cfg.Advertise) // Validate has checked the address.
	if _, err := store.Ensure(host); err != nil {
		return err
	}
	certificate, key, isUsable := e.findConfiguredCertificate()
	if !isUsable {
		certificate = store.CertificateFile()
		key = store.KeyFile()
	}
	return store.WriteFile(e.tlsFile(), []byte(pgconf.TLSText(certificate, key)))
}

// findConfiguredCertificate returns the files that the server would use if the administrator had turned ssl on.
func (e *Engine) findConfiguredCertificate() (certificate, key string, isUsable bool) {
	settings := e.readHostSettings()
	resolve := func(file string) string {
		if filepath.IsAbs(file) {
			return file
		}
		return e.inst.Path(file)
	}
	certificate = resolve(cmp.Or(settings["ssl_cert_file"], "server.crt"))
	key = resolve(cmp.Or(settings["ssl_key_file"], "server.key"))
	if e.inst.CheckReadable(certificate) != nil || e.inst.CheckKey(key) != nil {
		return "", "", false
	}
	_, err := tls.LoadX509KeyPair(certificate, key)
	return certificate, key, err == nil
}

func (e *Engine) withdrawTLS(r *postmaster.Run) error {
	if err := e.inst.Certificates().RemoveFile(e.tlsFile()); err != nil {
		return err
	}
	return e.reloadTLS(r)
}

// reloadTLS makes the server follow a change of the TLS settings' file.
func (e *Engine) reloadTLS(r *postmaster.Run) error {
	err := e.writeGate(func(files *dbuser.Files) error {
		if !r.Alive() || !files.Has(pgconf.RestFile) {
			return errors.New("the server has stopped or left the pair")
		}
		return files.Ensure(pgconf.RestFile, []byte(e.restTextWithTLS()))
	})
	if err != nil {
		return err
	}
	return r.Send(unix.SIGHUP)
}

// maintainTLS follows the administrator's configuration, and restores TLS on a server that has had it. A standby takes
// it over from its primary, because no partner asks a replica for its certificate.
func (e *Engine) maintainTLS(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) error {
	if !r.Governed() || !e.inst.HasGate() {
		return nil
	}
	hasFile := filesys.Exists(e.tlsFile())
	if hasFile && e.checkTLSChoice() != nil {
		e.inst.OwnTLS.Lock()
		defer e.inst.OwnTLS.Unlock()
		e.log.InfoContext(ctx, "withdrawing the agent's TLS settings, because the configuration decides on TLS")
		return e.withdrawTLS(r)
	}
	rows, err := ask(ctx, "select current_setting('ssl')::bool, current_setting('ssl_cert_file'), pg_is_in_recovery()")
	if err != nil {
		return err
	}
	own := e.inst.Certificates().CertificateFile()
	isOn := rows[0].Bool(0)
	file := rows[0].Text(1)
	isStandby := rows[0].Bool(2)
	isExpected := filesys.Exists(own) || (isStandby && e.inst.HasPinnedPartner())
	switch {
	case isOn && (hasFile || file == own) && e.checkTLSChoice() == nil:
		return e.refreshTLSFiles(r)
	case !isOn && isExpected && e.checkTLSChoice() == nil:
		return e.turnTLSOn(ctx, r, nil)
	}
	return nil
}

// refreshTLSFiles replaces deleted files, and adopts a certificate that the administrator has added.
func (e *Engine) refreshTLSFiles(r *postmaster.Run) error {
	e.inst.OwnTLS.Lock()
	defer e.inst.OwnTLS.Unlock()
	store := e.inst.Certificates()
	readFiles := func() string { // writeTLSFile reports a file that cannot be read.
		settings, _ := store.ReadFile(e.tlsFile())
		certificate, _ := store.ReadFile(store.CertificateFile())
		return string(settings) + string(certificate)
	}
	before := readFiles()
	if err := e.writeTLSFile(); err != nil || readFiles() == before {
		return err
	}
	return e.reloadTLS(r)
}

// prepareTLSForStart makes sure that the agent's TLS settings cannot keep the server from starting. After a failed
// start it goes without them, and maintainTLS tries them by a reload.
func (e *Engine) prepareTLSForStart(ctx context.Context) {
	if !filesys.Exists(e.tlsFile()) {
		return
	}
	if !e.lastStartFailed() && e.checkTLSChoice() == nil && e.writeTLSFile() == nil {
		return
	}
	if err := e.inst.Certificates().RemoveFile(e.tlsFile()); err != nil {
		e.log.WarnContext(ctx, "could not withdraw the agent's TLS settings", slog.Any("error", err))
	}
}
