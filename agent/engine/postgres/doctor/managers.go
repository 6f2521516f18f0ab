//go:build linux

package doctor

import (
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
)

// checkOtherManagers finds failover managers that control the instance, or may do so again after a reboot.
func (x *examiner) checkOtherManagers() {
	const name = "other failover managers"
	if c := checks.FindManagerConflict(x.Instance); c != nil {
		x.Bad(name, c.Remedy, "%s", c.Text)
		return
	}
	for _, m := range checks.ListFormerManagers(x.Instance) {
		if units := strings.Join(m.Units, " "); units != "" {
			x.Weak(name, "unless it is for another instance: systemctl disable "+units,
				"%s is stopped, but systemd starts it at boot", m.Name)
		} else {
			x.Good(name, "%s has managed this instance, and is stopped on this host", m.Name)
		}
	}
}
