//go:build linux

package servercert

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"sync"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
)

const (
	certificateName = "server.crt"
	keyName         = "server.key"
)

// Store is the directory with one server's own certificate and its pins. The directory and its files belong to the
// server's OS user, and only that user can read them. A Store is safe for concurrent use.
type Store struct {
	dir  string
	user dbuser.User
	mu   sync.Mutex // Two writers would share a draft file, or mix one's key with the other's certificate.
}

// NewStore returns the store in dir, which is created by the first write. Its parent must exist. dir must be outside
// the data directory: a clone or rewind would copy the key to the partner, and replace the partner's.
func NewStore(dir string, user dbuser.User) *Store {
	return &Store{dir: filepath.Clean(dir), user: user}
}

// Path returns the path of a file in the store.
func (s *Store) Path(name string) string { return filepath.Join(s.dir, name) }

// CertificateFile returns the path of the certificate that Ensure issues.
func (s *Store) CertificateFile() string { return s.Path(certificateName) }

// KeyFile returns the path of that certificate's key.
func (s *Store) KeyFile() string { return s.Path(keyName) }

// PinFile returns the path of the pin for a partner, which is identified by a name or an address.
func (s *Store) PinFile(partner string) string {
	return s.Path("partner-" + url.QueryEscape(partner) + ".crt")
}

// Ensure returns the server's certificate as PEM. It issues one, for these hosts, only if the certificate or its key is
// missing or damaged. A change of address thus invalidates no partner's pin.
func (s *Store) Ensure(hosts ...string) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	certificate, certificateErr := s.ReadFile(s.CertificateFile())
	key, keyErr := s.ReadFile(s.KeyFile())
	if err := errors.Join(certificateErr, keyErr); err != nil {
		return nil, err
	}
	if pair, err := tls.X509KeyPair(certificate, key); err == nil {
		return Encode(pair.Leaf), nil
	}
	certificate, key, err := Issue(hosts...)
	if err != nil {
		return nil, err
	}
	if err := s.write(s.KeyFile(), key); err != nil {
		return nil, err
	}
	if err := s.write(s.CertificateFile(), certificate); err != nil {
		return nil, err
	}
	return certificate, nil
}

// Pin stores a partner's certificates durably, unless the file has them already.
func (s *Store) Pin(partner string, text []byte) error {
	certificates, err := Parse(text)
	if err != nil {
		return fmt.Errorf("pin the certificate of %s: %w", partner, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.write(s.PinFile(partner), append(trustLast(certificates), Encode(certificates...)...))
}

// Pinned returns what Pin has stored, or nothing if the partner has no pin.
func (s *Store) Pinned(partner string) ([]byte, error) { return s.ReadFile(s.PinFile(partner)) }

// Unpin removes a partner's pin, if it has one.
func (s *Store) Unpin(partner string) error { return s.RemoveFile(s.PinFile(partner)) }

// WriteFile writes another file of the store durably, unless it has this content already.
func (s *Store) WriteFile(file string, content []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.write(file, content)
}

// RemoveAll deletes the directory.
func (s *Store) RemoveAll() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return os.RemoveAll(s.dir)
}

// RemoveFile removes one of the store's files, if it exists.
func (s *Store) RemoveFile(file string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	parent, err := dbuser.Open(filepath.Dir(s.dir), s.user)
	if err != nil {
		return fmt.Errorf("remove %s: %w", file, err)
	}
	defer parent.Close()
	return parent.Remove(s.relative(file))
}

// relative returns the path of one of the store's files from the directory's parent. Access begins there, because the
// server's user could replace the directory by a link, to redirect a root agent.
func (s *Store) relative(file string) string {
	return filepath.Join(filepath.Base(s.dir), filepath.Base(file))
}

// ReadFile returns the content of one of the store's files, or nothing if it does not exist.
func (s *Store) ReadFile(file string) ([]byte, error) {
	parent, err := os.OpenRoot(filepath.Dir(s.dir))
	var content []byte
	if err == nil {
		defer parent.Close()
		content, err = parent.ReadFile(s.relative(file))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	return content, nil
}

func (s *Store) write(file string, content []byte) error {
	have, err := s.ReadFile(file)
	if err == nil && string(have) == string(content) {
		return nil
	}
	parent, err := dbuser.Open(filepath.Dir(s.dir), s.user)
	if err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	defer parent.Close()
	err = parent.Mkdir(filepath.Base(s.dir))
	if err == nil {
		err = parent.Replace(s.relative(file), content, 0o600, true)
	}
	if err == nil {
		err = parent.Sync(".")
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	return nil
}
