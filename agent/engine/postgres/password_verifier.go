//go:build linux

package postgres

import (
	"context"
	"crypto/hmac"
	"crypto/md5" //nolint:gosec // PostgreSQL's md5 password format.
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
)

// readPasswordVerifier caches the replication role's password hash, so that Password never waits for the server. It
// returns no warnings.
func (e *Engine) readPasswordVerifier(ctx context.Context, _ *run, ask asker) ([]engine.Warning, error) {
	rows, err := ask(ctx, "select coalesce(max(rolpassword), '') from pg_authid where rolname = $1", e.cfg.ReplicationUser)
	if err != nil {
		return nil, err
	}
	e.compared.mu.Lock()
	defer e.compared.mu.Unlock()
	e.compared.verifier = rows[0].text(0)
	return nil, nil
}

// passwordVerifier returns the cached hash, or "" if the role has none or it has not been read yet.
func (e *Engine) passwordVerifier() string {
	e.compared.mu.Lock()
	defer e.compared.mu.Unlock()
	return e.compared.verifier
}

// verifies reports whether a value of pg_authid.rolpassword is the hash of a role's password.
func verifies(verifier, role, password string) bool {
	if hash, ok := strings.CutPrefix(verifier, "md5"); ok {
		sum := md5.Sum([]byte(password + role)) //nolint:gosec // As above.
		return hash == hex.EncodeToString(sum[:])
	}
	// The format is "SCRAM-SHA-256$iterations:salt$stored key:server key".
	parts := strings.FieldsFunc(verifier, func(r rune) bool { return r == '$' || r == ':' })
	if len(parts) != 5 {
		return false
	}
	iterations, errCount := strconv.Atoi(parts[1])
	salt, errSalt := base64.StdEncoding.DecodeString(parts[2])
	if errCount != nil || errSalt != nil {
		return false
	}
	salted, err := pbkdf2.Key(sha256.New, password, salt, iterations, sha256.Size)
	if err != nil {
		return false
	}
	mac := hmac.New(sha256.New, salted)
	mac.Write([]byte("Server Key"))
	return parts[4] == base64.StdEncoding.EncodeToString(mac.Sum(nil))
}
