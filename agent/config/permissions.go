package config

import (
	"errors"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// RestrictPermissions ensures that other users cannot read or write the agent's files, because its epoch files and
// marks decide whether this host accepts writes. It tightens permissions that a copy or a umask left open, and
// returns those paths. An exposed key or password, or a file owned by another user, is an error: an administrator
// must judge whether it was compromised. Anything missing is created with restricted permissions.
//
// Call it only when the agent starts. File modes must never block `fence guard` or `fence at-end`.
func (c Config) RestrictPermissions() (closed []string, err error) { return c.checkPermissions(true) }

// ExposedFiles returns the paths that RestrictPermissions would restrict, without changing them.
func (c Config) ExposedFiles() (open []string, err error) { return c.checkPermissions(false) }

// checkPermissions finds files that other users can access. With fix, it restricts those that it safely can.
func (c Config) checkPermissions(fix bool) (open []string, err error) {
	for _, dir := range [][2]string{{"state_dir", c.StateDir}, {"run_dir", c.RunDir}} {
		found, bad := filesys.RestrictDir(dir[0], dir[1], fix)
		open = append(open, found...)
		err = errors.Join(err, bad)
	}
	for _, i := range c.Instances {
		if check := i.Spec().CheckSecrets; check != nil {
			err = errors.Join(err, check(i.Name))
		}
	}
	return open, err
}
