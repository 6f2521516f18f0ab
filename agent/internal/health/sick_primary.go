package health

import (
	"slices"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/internal/warning"
)

// allowSwitchover lets an armed primary leave a sick disk despite the checks that fail because of that disk. It steps
// down as after a crash, which needs neither a session nor a saved epoch file (rule R33). The pair stays not ready.
func allowSwitchover(list []hold.Warning) {
	symptoms := []string{
		warning.StateDirHung.Code, warning.HealthCheckFailed.Code, warning.ChecksStale.Code,
		warning.AgentLoginRefused.Code, // sessions pile up until none is free
	}
	for i, w := range list {
		if slices.Contains(symptoms, w.Code) {
			list[i].BlocksSwitchover = false
		}
	}
}
