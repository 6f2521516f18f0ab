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

	"github.com/witnessd/witnessd/internal/textfile"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/proto/identity/authority"
	"github.com/witnessd/witnessd/witnessd/rpc"
)

// AuthorityConfig says where the key lies with which this node signs certificates of hosts; empty: it signs none.
type AuthorityConfig struct {
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
	Days int    `yaml:"days"`
}

// signer is the authority of a node, as its files have it now: one that went on with the former after a change of
// authority would sign certificates that nobody trusts any more.
type signer struct {
	config   AuthorityConfig
	identity *identity.Keeper // of this node
	wall     func() int64
	log      *slog.Logger

	now atomic.Pointer[signing]
	bad string // why the files could not be read at the last look
}

// signing is what the files held at one moment.
type signing struct {
	*authority.Authority
	cert, key []byte
}

// openAuthority reads the authority, if there is one.
func (n *Node) openAuthority(wall func() int64) (rpc.Authority, error) {
	if n.config.Authority.Key == "" || n.identity == nil {
		return nil, nil
	}
	s := &signer{config: n.config.Authority, identity: n.identity, wall: wall, log: n.log}
	now, err := s.read()
	if err != nil {
		return nil, err
	}
	s.now.Store(now)
	n.signer = s
	return s, nil
}

func (s *signer) read() (*signing, error) {
	if err := identity.Private(s.config.Key); err != nil {
		return nil, fmt.Errorf("authority: %w", err)
	}
	cert, err := textfile.ReadRaw(s.config.Cert)
	if err != nil {
		return nil, fmt.Errorf("read the authority: %w", err)
	}
	key, err := textfile.ReadRaw(s.config.Key)
	if err != nil {
		return nil, fmt.Errorf("read the authority: %w", err)
	}
	if old := s.now.Load(); old != nil && bytes.Equal(old.cert, cert) && bytes.Equal(old.key, key) {
		return old, nil
	}
	a, err := authority.Read(cert, key)
	if err != nil {
		return nil, err
	}
	if mine := s.identity.Self().Witness; a.Witness() != mine {
		return nil, fmt.Errorf("the authority %s is of witness %s, and this node of witness %s", s.config.Cert, a.Witness(),
			mine)
	}
	return &signing{Authority: a, cert: cert, key: key}, nil
}

// reload takes the files in as they are now. Bad ones change nothing and are told once.
func (s *signer) reload(ctx context.Context) {
	next, err := s.read()
	if err != nil {
		if s.bad != err.Error() {
			s.log.ErrorContext(ctx, "authority not replaced; this node signs with the former one", "error", err)
		}
		s.bad = err.Error()
		return
	}
	s.bad = ""
	if next != s.now.Swap(next) {
		s.log.InfoContext(ctx, "authority replaced", "fingerprint", fmt.Sprintf("%x", s.Fingerprint()))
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
	return s.now.Load().Sign(key, who, time.UnixMilli(s.wall()), valid)
}

// Fingerprint is that of the certificate.
func (s *signer) Fingerprint() [sha256.Size]byte {
	block, _ := pem.Decode(s.now.Load().CertPEM())
	return sha256.Sum256(block.Bytes)
}

// Trusted are the authorities that this node trusts.
func (s *signer) Trusted() []byte { return s.identity.Authorities() }
