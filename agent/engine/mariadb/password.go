//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

var _ engine.Keyholder = (*Engine)(nil)

// errNoPassword means that no replication password has been set yet.
var errNoPassword = errors.New("this host has no password for the replication account")

// passwordFile returns the path of the replication password: the configured file, or the agent's own.
func (e *Engine) passwordFile() string {
	return cmp.Or(e.cfg.ReplicationPasswordFile, e.stateFile(".replication"))
}

// Password returns the replication password, which is the same on both hosts.
func (e *Engine) Password(string) string {
	password, err := e.ownPassword()
	if err != nil {
		return ""
	}
	return password
}

func (e *Engine) ownPassword() (string, error) {
	password, err := firstLine(e.passwordFile())
	if errors.Is(err, fs.ErrNotExist) {
		return "", errNoPassword
	}
	if err != nil {
		return "", fmt.Errorf("read the replication account's password: %w", err)
	}
	return password, nil
}

// newPassword returns a random password. The suffix satisfies policies that require mixed case, a digit and a symbol.
func newPassword() string { return rand.Text() + "-w7" }

// makePassword generates and saves a replication password.
func (e *Engine) makePassword() (string, error) {
	password := newPassword()
	return password, e.keepPassword(password)
}

func (e *Engine) keepPassword(password string) error {
	name := e.passwordFile()
	// Only the agent reads the file, and no other user may own the agent's state.
	files, err := owner.Open(filepath.Dir(name), owner.User{UID: os.Geteuid(), GID: os.Getegid()})
	if err != nil {
		return fmt.Errorf("save the replication password: %w", err)
	}
	defer files.Close()
	if err := files.Replace(filepath.Base(name), []byte(password+"\n"), 0o600, true); err != nil {
		return fmt.Errorf("save the replication password in %s: %w", name, err)
	}
	return nil
}

// meet logs in to the partner's server. If the local password is missing or rejected, it fetches the password from
// the partner's agent and saves it.
func (e *Engine) meet(ctx context.Context, peer engine.Peer) (*session, error) {
	password, err := e.ownPassword()
	if err != nil && !errors.Is(err, errNoPassword) {
		return nil, err
	}
	if err == nil {
		s, err := e.logIn(ctx, peer.Address, password)
		if !errors.Is(err, errRefused) || peer.Password == nil {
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
	s, err := e.logIn(ctx, peer.Address, theirs)
	if err != nil {
		return nil, err
	}
	if err := e.keepPassword(theirs); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// logIn connects to a server as the replication account.
func (e *Engine) logIn(ctx context.Context, address, password string) (*session, error) {
	s, err := e.remote(address, password)
	if err != nil {
		return nil, err
	}
	if _, err := s.one(ctx, "select 1"); err != nil {
		s.close()
		// 10.11 also returns "access denied" when TLS is required.
		if hasCode(err, codeDenied, codeInsecure) && e.cfg.ReplicationTLS.CA == "" {
			err = fmt.Errorf("%w; if the server has require_secure_transport = ON, set replication_tls", err)
		}
		return nil, fmt.Errorf("connect to %s as %s: %w", address, e.cfg.ReplicationUser, err)
	}
	return s, nil
}
