package warning

import (
	"slices"
	"testing"

	"github.com/witnessd/witnessd/internal/protocol"
)

// The witness judges warnings by their codes, so a misspelled code there would let a failover claim too much.
func TestDurabilityKnowsTheCatalog(t *testing.T) {
	known := protocol.DurabilityCodes()
	for _, code := range known {
		if !slices.ContainsFunc(catalog, func(k *Kind) bool { return k.Code == code }) {
			t.Errorf("package protocol lists %s, which no agent reports", code)
		}
	}
	for _, k := range catalog {
		var findings protocol.DurabilityFindings
		findings.Add(k.Code, (k.effects|k.If(true).effects)&critical != 0, "")
		if k.section != corosync && findings.Unreplicated != "" && !slices.Contains(known, k.Code) {
			t.Errorf("%s is critical, so it makes every loss unknown; classify it in package protocol", k.Code)
		}
	}
}
