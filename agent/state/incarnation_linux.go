package state

import (
	"crypto/rand"
	"fmt"

	"golang.org/x/sys/unix"
)

// Incarnation identifies this boot of this machine (rule R17). A restart of the agent keeps it. A copy of the machine
// has another boot ID, and a copy of a container, which may share the kernel, has another state directory. Two agents
// that agree in both are kept apart by [Memory.Lock].
func (m Store) Incarnation() (string, error) {
	if m.boot == "" {
		return rand.Text(), nil // every start counts as a reboot, which is safe
	}
	var dir unix.Stat_t
	if err := unix.Stat(m.stateDir, &dir); err != nil {
		return "", fmt.Errorf("identify state directory %s: %w", m.stateDir, err)
	}
	return hashHex(fmt.Appendf(nil, "%s %d %d", m.boot, dir.Dev, dir.Ino))[:16], nil
}
