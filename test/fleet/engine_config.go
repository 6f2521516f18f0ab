package fleet

import (
	"strings"
)

// AddEngineConfig adds YAML keys to the engine's section of the agent's configuration, until the next Configure. The
// fleet must have no gates, virtual address or PgBouncer. It takes effect at the agent's next start.
func (h *Host) AddEngineConfig(yaml string) error {
	const indent = "      "
	return appendLines(h.config, []string{indent + strings.ReplaceAll(yaml, "\n", "\n"+indent)})
}
