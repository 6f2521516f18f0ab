//go:build linux

package mariadb

import "github.com/witnessd/witnessd/agent/engine"

var _ engine.PasswordProvider = (*Engine)(nil)

// Password returns the replication password, which is the same on both hosts.
func (e *Engine) Password(string) string {
	password, err := e.inst.ReplicationPassword()
	if err != nil {
		return ""
	}
	return password
}
