//go:build linux

package instance

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/configfile"
)

// ErrNoPassword means that no replication password has been set yet.
var ErrNoPassword = errors.New("this host has no password for the replication account")

// passwordFile returns the path of the replication password: the configured file, or the agent's own.
func (in *Instance) passwordFile() string {
	return cmp.Or(in.cfg.ReplicationPasswordFile, in.StateFile(agentfile.Replication))
}

// ReplicationPassword returns the stored replication password, or ErrNoPassword.
func (in *Instance) ReplicationPassword() (string, error) {
	password, err := in.readPassword(in.passwordFile())
	if errors.Is(err, fs.ErrNotExist) {
		return "", ErrNoPassword
	}
	if err != nil {
		return "", fmt.Errorf("read the replication account's password: %w", err)
	}
	return password, nil
}

// NewPassword returns a random password. The suffix satisfies policies that require mixed case, a digit and a symbol.
func NewPassword() string { return rand.Text() + "-w7" }

// GeneratePassword generates and saves a replication password.
func (in *Instance) GeneratePassword() (string, error) {
	password := NewPassword()
	return password, in.savePassword(password)
}

func (in *Instance) savePassword(password string) error {
	name := in.passwordFile()
	// Only the agent reads the file, and no other user may own the agent's state.
	files, err := dbuser.Open(filepath.Dir(name), dbuser.User{UID: os.Geteuid(), GID: os.Getegid()})
	if err != nil {
		return fmt.Errorf("save the replication password: %w", err)
	}
	defer files.Close()
	if err := files.Replace(filepath.Base(name), []byte(password+"\n"), 0o600, true); err != nil {
		return fmt.Errorf("save the replication password in %s: %w", name, err)
	}
	in.passwords.Set(name, password)
	return nil
}

// localPassword returns the password for the local server. A promotion needs it, so it outlasts a failing disk.
func (in *Instance) localPassword() (string, error) {
	password, err := in.readPassword(in.cfg.PasswordFile)
	if password != "" {
		return password, nil
	}
	return "", err
}

// readPassword returns the password in a file, or the one that was read last while the file's disk hangs.
func (in *Instance) readPassword(name string) (string, error) {
	return in.passwords.Read(name, func() (string, error) { return firstLine(name) })
}

// firstLine returns the first line of a password file.
func firstLine(name string) (string, error) {
	text, err := configfile.ReadRaw(name)
	if err != nil {
		return "", err
	}
	line, _, _ := strings.Cut(string(text), "\n")
	if line = strings.TrimSuffix(line, "\r"); line == "" {
		return "", fmt.Errorf("the first line of %s is empty", name)
	}
	return line, nil
}
