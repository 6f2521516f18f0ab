package admin

import (
	"slices"
	"testing"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestRestoredPairExistsWithoutRoles: a container would otherwise initialize a new database for it.
func TestRestoredPairExistsWithoutRoles(t *testing.T) {
	r := pair.Record{Name: "sales", Stage: pair.StageRestored}
	r.Members[0].Host, r.Members[1].Host = "a", "b"
	for host, want := range map[pair.HostID][]string{"a": {"sales"}, "c": nil} {
		m := selectOwnPairs(slices.Values([]pair.Record{r}), host)
		if len(m.GetPairs()) > 0 || !slices.Equal(m.GetRestoredPairs(), want) {
			t.Errorf("%s: got %v, want only the names %q", host, m, want)
		}
	}
}
