package state

import (
	"crypto/rand"
	"fmt"

	"golang.org/x/sys/unix"
)

// Incarnation identifies this boot of this machine (rule R17). It survives an agent restart. A cloned machine has
// another boot ID. A cloned container may share the kernel, but has another state directory. [Store.Lock]
// excludes a second agent with the same boot ID and directory.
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
