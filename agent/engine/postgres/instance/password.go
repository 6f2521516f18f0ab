//go:build linux

package instance

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// The role has the same password on both hosts, because a mirror is a physical copy. A host whose password is
// missing or outdated therefore gets it from the primary's agent.

// Password returns the replication role's password for the partner's agent. The password file may also hold those of
// other pairs, which the partner must not get, and may list this pair's only under a former partner's address. So the
// role's hash in this instance picks the entry.
func (in *Instance) Password(partner string) string {
	if password := in.verifiedPassword(); password != "" {
		return password
	}
	at := splitHostPort(partner)
	entries := in.passwordEntries()
	// An entry for any host may be another pair's, unless the hash is unknown and the file has no other password.
	anyHost := in.passwordVerifier() == "" &&
		!slices.ContainsFunc(entries, func(p passwordEntry) bool { return p.password != entries[0].password })
	for _, p := range entries {
		if ((p.host == "*" && anyHost) || (p.host != "*" && p.host == at[0])) && (p.port == "*" || p.port == at[1]) {
			return p.password
		}
	}
	return ""
}

// verifiedPassword returns the entry of the password file that this instance accepts for the role, or "".
func (in *Instance) verifiedPassword() string {
	verifier := in.passwordVerifier()
	for _, p := range in.passwordEntries() {
		if sqlconn.Verifies(verifier, in.Cfg.ReplicationUser, p.password) {
			return p.password
		}
	}
	return ""
}

// AnyPassword returns the replication role's first password in the file, or "".
func (in *Instance) AnyPassword() string {
	if entries := in.passwordEntries(); len(entries) > 0 {
		return entries[0].password
	}
	return ""
}

// dialWithVerified retries a refused login with this instance's own password, because a new partner has no entry in
// the password file yet. It stores the entry if the login works: libpq programs read only the file.
func (in *Instance) dialWithVerified(
	ctx context.Context, address, database string, replication bool, refused error,
) (*pgconn.PgConn, error) {
	var password string
	if in.passfile.Do(ctx, func() error { password = in.verifiedPassword(); return nil }) != nil {
		// With the context's error, the partner would seem to be unreachable.
		return nil, fmt.Errorf("%w; reading %s took too long", refused, in.Cfg.ReplicationPassfile)
	}
	if password == "" {
		return nil, refused
	}
	conn, err := in.DialPartnerWith(ctx, address, database, replication, password)
	if err != nil {
		return nil, err
	}
	if err := in.passfile.Do(ctx, func() error { return in.KeepPassword(address, password) }); err != nil {
		sqlconn.CloseConn(ctx, conn)
		return nil, errors.Join(refused, err)
	}
	return conn, nil
}

// splitHostPort returns an address's host and port for the password file, or wildcards if it is not host:port.
func splitHostPort(address string) [2]string {
	if host, port, err := net.SplitHostPort(address); err == nil {
		return [2]string{host, port}
	}
	return [2]string{"*", "*"}
}

// AwaitsPassword reports whether a login failed because a new mirror has not yet received the password.
func (in *Instance) AwaitsPassword(refused error, data engine.Data) bool {
	return sqlconn.HasCode(refused, sqlconn.CodeNoPassword) && in.AnyPassword() == "" &&
		(data == engine.DataEmpty || in.IsUnmanagedStandby())
}

// DialWithTheirs retries a refused login with the password from the primary's agent, and saves it if it works. The role
// has the same password on both hosts, because the mirror is a physical copy.
func (in *Instance) DialWithTheirs(ctx context.Context, peer engine.Peer, refused error) (*pgconn.PgConn, error) {
	password, err := peer.Password(ctx)
	if err == nil && password == "" {
		err = fmt.Errorf("%s has no password in its replication_passfile either; run witness-agent doctor --fix there "+
			"to generate one",
			peer.Host)
	}
	if err != nil {
		return nil, errors.Join(refused, err)
	}
	conn, err := in.DialPartnerWith(ctx, peer.Address, in.Cfg.Database, true, password)
	if err != nil {
		return nil, fmt.Errorf("%w; the password in the replication_passfile of %s failed too, so correct it there",
			err, peer.Host)
	}
	if err := in.passfile.Do(ctx, func() error { return in.KeepPassword(peer.Address, password) }); err != nil {
		sqlconn.CloseConn(ctx, conn)
		return nil, err
	}
	in.Log.InfoContext(ctx, "received the replication password from the primary's agent",
		slog.String("primary", peer.Host),
		slog.String("file", in.Cfg.ReplicationPassfile))
	return conn, nil
}

// passwordEscapes returns the escaping for password file fields.
func passwordEscapes() *strings.Replacer { return strings.NewReplacer(`\`, `\\`, `:`, `\:`) }

// KeepPassword replaces the password file's entry for the replication role at an address ("" for any). Other lines
// stay, because instances may share the file and each pair has its own password. Only the instance's owner can read the
// file.
func (in *Instance) KeepPassword(address, password string) error {
	name := in.Cfg.ReplicationPassfile
	role := in.Cfg.ReplicationUser
	// Probes, rejoins and other instances may update the file at the same time.
	dir, err := os.Open(filepath.Dir(name))
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	defer dir.Close()
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		return fmt.Errorf("lock the directory of %s: %w", name, err)
	}
	have, err := os.ReadFile(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("write %s: %w", name, err)
	}
	at := splitHostPort(address)
	var text strings.Builder // The first matching line applies.
	for _, field := range []string{at[0], at[1], "*", role} {
		text.WriteString(passwordEscapes().Replace(field) + ":")
	}
	text.WriteString(passwordEscapes().Replace(password) + "\n")
	for line := range strings.Lines(string(have)) {
		if f := passwordFields(line); len(f) != 5 || f[0] != at[0] || f[1] != at[1] || f[3] != role {
			text.WriteString(strings.TrimRight(line, "\r\n") + "\n")
		}
	}
	files, err := dbuser.Open(filepath.Dir(name), in.User)
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	defer files.Close()
	if err := files.Replace(filepath.Base(name), []byte(text.String()), 0o600, true); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

// passwordEntry is a line of the password file that applies to the replication role.
type passwordEntry struct{ host, port, password string }

// passwordEntries returns the replication role's entries in file order; none if the file cannot be read.
func (in *Instance) passwordEntries() []passwordEntry {
	text, err := os.ReadFile(in.Cfg.ReplicationPassfile)
	if err != nil {
		return nil
	}
	var entries []passwordEntry
	for line := range strings.Lines(string(text)) {
		if f := passwordFields(line); len(f) == 5 && (f[3] == in.Cfg.ReplicationUser || f[3] == "*") {
			entries = append(entries, passwordEntry{host: f[0], port: f[1], password: f[4]})
		}
	}
	return entries
}

// passwordFields splits a line of a password file: host, port, database, role, password. A colon or a backslash in one
// is escaped there.
func passwordFields(line string) []string {
	line = strings.TrimRight(line, "\r\n")
	if strings.HasPrefix(line, "#") {
		return nil
	}
	var fields []string
	var field strings.Builder
	escaped := false
	for _, b := range []byte(line) {
		switch {
		case !escaped && b == '\\':
			escaped = true
			continue
		case !escaped && b == ':' && len(fields) < 4:
			fields = append(fields, field.String())
			field.Reset()
		default:
			field.WriteByte(b)
		}
		escaped = false
	}
	return append(fields, field.String())
}

// ReadPasswordVerifier caches the replication role's password hash, so that Password never waits for the server. It
// returns no warnings.
func (in *Instance) ReadPasswordVerifier(
	ctx context.Context, _ *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	rows, err := ask(ctx, "select coalesce(max(rolpassword), '') from pg_authid where rolname = $1",
		in.Cfg.ReplicationUser)
	if err != nil {
		return nil, err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.verifier = rows[0].Text(0)
	return nil, nil
}

// passwordVerifier returns the cached hash, or "" if the role has none or it has not been read yet.
func (in *Instance) passwordVerifier() string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.verifier
}
