//go:build linux

package upgrade_test

import (
	"reflect"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/postgres"
	"github.com/witnessd/witnessd/agent/engine/postgres/upgrade"
)

// TestForwardsEverything fails if the engine gains a capability that the agent could not reach.
func TestForwardsEverything(t *testing.T) {
	inner := reflect.TypeFor[*postgres.Engine]()
	for method := range inner.Methods() {
		if _, ok := reflect.TypeFor[upgrade.Server]().MethodByName(method.Name); !ok {
			t.Errorf("upgrade.Server lacks %s", method.Name)
		}
	}
}
