// Package secrets searches for leaked secrets in logs, command output, metrics, files, and the command lines and
// environments of processes. Its test runs a whole fleet with recognizable secrets and searches all of these.
package secrets

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Secrets are byte strings that must not be found, keyed by description.
type Secrets map[string][]byte

// shortest is the minimum length that rules out a chance match.
const shortest = 16

// Add registers a secret. It rejects one that is short enough to match by chance.
func (s Secrets) Add(what string, secret []byte) error {
	if len(secret) < shortest {
		return fmt.Errorf("secret %s has %d bytes: with less than %d it is found by chance", what, len(secret), shortest)
	}
	s[what] = bytes.Clone(secret)
	return nil
}

// AddKeys registers each line of every private key (NAME.key) below a directory, because even one line in a log
// is a leak. Public lines are skipped, because the certificate has them too.
func (s Secrets) AddKeys(dir string) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || filepath.Ext(path) != ".key" {
			return err
		}
		raw, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		public, err := publicHalf(raw)
		if err != nil {
			return fmt.Errorf("read key %s: %w", path, err)
		}
		for i, line := range strings.Split(string(raw), "\n") {
			part, err := base64.StdEncoding.DecodeString(line)
			if err != nil || len(line) < 2*shortest || bytes.Contains(public, part) {
				continue // a PEM delimiter, or public
			}
			// The first bytes of a key identify its algorithm and curve, the same in every key.
			if err := s.Add(fmt.Sprintf("line %d of %s", i+1, path), []byte(line[shortest:])); err != nil {
				return err
			}
		}
		return nil
	})
}

func publicHalf(key []byte) ([]byte, error) {
	block, _ := pem.Decode(key)
	if block == nil {
		return nil, errors.New("it is not PEM")
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	signer, ok := parsed.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("it is a %T", parsed)
	}
	return x509.MarshalPKIXPublicKey(signer.Public())
}

// In returns the names of the secrets in a text, verbatim or in a common encoding.
func (s Secrets) In(text []byte) []string {
	var found []string
	for _, what := range slices.Sorted(maps.Keys(s)) {
		for how, form := range encodedForms(s[what]) {
			if bytes.Contains(text, form) {
				found = append(found, what+how)
			}
		}
	}
	return found
}

// encodedForms returns the encodings in which a secret may appear. Base64 matches only if it starts at the
// secret's first byte.
func encodedForms(secret []byte) map[string][]byte {
	whole := len(secret) / 3 * 3 // without the end, which depends on what follows
	return map[string][]byte{
		"":                    secret,
		" (in base64)":        []byte(base64.RawStdEncoding.EncodeToString(secret[:whole])),
		" (in base64 of URL)": []byte(base64.RawURLEncoding.EncodeToString(secret[:whole])),
		" (in hex)":           []byte(hex.EncodeToString(secret)),
		" (escaped)":          []byte(url.QueryEscape(string(secret))),
	}
}

// Below searches the files below dir and describes each match. It ignores paths that skip selects, and files that
// vanish.
func (s Secrets) Below(dir string, skip func(path string) bool) (found []string, err error) {
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case skip(path) && e.IsDir():
			return fs.SkipDir
		case skip(path) || !e.Type().IsRegular():
			return nil
		}
		raw, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		for _, what := range s.In(raw) {
			found = append(found, what+" is in "+path)
		}
		return err
	})
	return found, err
}
