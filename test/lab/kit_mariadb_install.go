package lab

import (
	"errors"
	"path/filepath"
)

// InstallMariaDB makes the next start of the host's agent use the MariaDB below base, as a package upgrade would.
func (h *Host) InstallMariaDB(base string) error {
	k, ok := h.engine.(*mariadbKit)
	if !ok {
		return errors.New("this needs engine mariadb")
	}
	k.base, k.bin = base, ""
	if base != "/usr" {
		k.bin = filepath.Join(base, "bin")
	}
	return errors.Join(appendLines(k.optionFile(), []string{"[mariadbd]", "basedir=" + base}), h.Configure(h.Name))
}
