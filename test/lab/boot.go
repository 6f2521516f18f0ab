package lab

import (
	"errors"
	"os"
	"path/filepath"
	"uuid"
)

// beginBoot makes the next start of a host look like a new boot: its run directory is empty and, in a namespace, its
// programs read another boot ID. Otherwise the agent would take a power cut for its own restart.
func (h *Host) beginBoot() error {
	text := []byte(uuid.NewV4().String() + "\n")
	h.rebooted = true
	sockets, _ := filepath.Glob(filepath.Join(h.Path(SocketDir), "*")) // on a real host they are in /run too
	for _, path := range sockets {
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	return errors.Join(os.RemoveAll(h.Path(RunDir)), os.WriteFile(h.bootIDFile(), text, 0o644))
}

func (h *Host) bootIDFile() string { return filepath.Join(h.dir, "boot_id") }

// withOwnFile returns a wrapper command whose program, and no other, sees the file own in place of path.
func withOwnFile(own, path string) []string {
	return []string{"unshare", "-m", "sh", "-c", `mount --bind "$0" ` + path + ` && exec "$@"`, own}
}
