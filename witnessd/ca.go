package witnessd

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	"github.com/witnessd/witnessd/witnessd/rpc"
)

// AuthorityConfig configures the CA with which this node signs host certificates. If it is empty, the node signs
// none.
type AuthorityConfig struct {
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
	Days int    `yaml:"days"`
}

// signer is a node's CA. It reloads its files, or it would issue untrusted certificates after a CA rotation.
type signer struct {
	config   AuthorityConfig
	identity *identity.Keeper // of this node
	wall     func() int64
	log      *slog.Logger

	current   atomic.Pointer[loadedCA]
	lastError atomic.Pointer[string] // of the last reload; nil: none
}

// loadedCA is a parsed CA and the file contents that it came from.
type loadedCA struct {
	*authority.Authority
	cert, key []byte
}

// openCA loads the CA, if one is configured.
func (n *Node) openCA(wall func() int64) (rpc.Authority, error) {
	if n.config.Authority.Key == "" || n.identity == nil {
		return nil, nil
	}
	s := &signer{config: n.config.Authority, identity: n.identity, wall: wall, log: n.log}
	now, err := s.loadFiles()
	if err != nil {
		return nil, err
	}
	s.current.Store(now)
	n.signer = s
	return s, nil
}

func (s *signer) loadFiles() (*loadedCA, error) {
	if err := identity.CheckKeyMode(s.config.Key); err != nil {
		return nil, fmt.Errorf("CA key: %w", err)
	}
	cert, err := configfile.ReadRaw(s.config.Cert)
	if err != nil {
		return nil, fmt.Errorf("read the CA: %w", err)
	}
	key, err := configfile.ReadRaw(s.config.Key)
	if err != nil {
		return nil, fmt.Errorf("read the CA: %w", err)
	}
	if old := s.current.Load(); old != nil && bytes.Equal(old.cert, cert) && bytes.Equal(old.key, key) {
		return old, nil
	}
	a, err := authority.Read(cert, key)
	if err != nil {
		return nil, err
	}
	if mine := s.identity.Self().Witness; a.Witness() != mine {
		return nil, fmt.Errorf("CA %s belongs to witness %s, but this node belongs to witness %s",
			s.config.Cert, a.Witness(),
			mine)
	}
	return &loadedCA{Authority: a, cert: cert, key: key}, nil
}

// reload rereads the CA files. Invalid files are logged once and leave the current CA in use.
func (s *signer) reload(ctx context.Context) {
	next, err := s.loadFiles()
	if err != nil {
		if last := s.lastError.Swap(new(err.Error())); last == nil || *last != err.Error() {
			s.log.ErrorContext(ctx, "cannot reload the CA; still signing with the previous one", "error", err)
		}
		return
	}
	s.lastError.Store(nil)
	if next != s.current.Swap(next) {
		s.log.InfoContext(ctx, "CA reloaded", "fingerprint", fmt.Sprintf("%x", s.Fingerprint()))
	}
}

// Issue signs a request.
func (s *signer) Issue(request []byte, who identity.Identity) ([]byte, error) {
	key, err := authority.RequestedKey(request)
	if err != nil {
		return nil, err
	}
	who.Witness = s.identity.Self().Witness
	valid := time.Duration(s.config.Days) * 24 * time.Hour
	return s.current.Load().Sign(key, who, time.UnixMilli(s.wall()), valid)
}

// Fingerprint returns the SHA-256 of the CA certificate.
func (s *signer) Fingerprint() [sha256.Size]byte {
	block, _ := pem.Decode(s.current.Load().CertPEM())
	return sha256.Sum256(block.Bytes)
}

// Trusted returns the CA certificates that this node trusts.
func (s *signer) Trusted() []byte { return s.identity.Authorities() }
