//go:build linux

package mariadb

import (
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestUntestedVersion checks that an accepted series only raises a notice, and that any other blocks a promotion.
func TestUntestedVersion(t *testing.T) {
	t.Parallel()
	a, _ := newHosts(t, func(c *Config) { c.AllowUntestedVersion = "12.3" })
	for text, want := range map[string]string{
		"11.8.9-MariaDB": "", "12.3.2-MariaDB": "version_untested", "13.0.1-MariaDB": "version_unsupported",
	} {
		var state engine.State
		a.observeVersion(text, &state)
		got, blocked := "", state.NotPromotable != ""
		for _, w := range state.Warnings {
			got, blocked = got+w.Code, blocked || w.NotReady
		}
		if got != want || blocked != (want == "version_unsupported") {
			t.Errorf("%s: got %q and blocked: %v, want %q", text, got, blocked, want)
		}
	}
}
