//go:build linux

package sqlconn

import (
	"crypto/hmac"
	"crypto/md5" //nolint:gosec // PostgreSQL's md5 password format.
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
)

// Verifies reports whether a value of pg_authid.rolpassword is the hash of a role's password.
func Verifies(verifier, role, password string) bool {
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

// ScramSecret returns the SCRAM verifier of a password. Roles are created with it so that statement logging cannot
// reveal the password.
func ScramSecret(password string) (string, error) {
	const rounds = 4096 // PostgreSQL's default.
	salt := make([]byte, 16)
	_, _ = rand.Read(salt) // Never fails.
	salted, err := pbkdf2.Key(sha256.New, password, salt, rounds, sha256.Size)
	if err != nil {
		return "", fmt.Errorf("derive the password's secret: %w", err)
	}
	mac := func(text string) []byte {
		h := hmac.New(sha256.New, salted)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	stored := sha256.Sum256(mac("Client Key"))
	b64 := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("SCRAM-SHA-256$%d:%s$%s:%s", rounds, b64(salt), b64(stored[:]), b64(mac("Server Key"))), nil
}
