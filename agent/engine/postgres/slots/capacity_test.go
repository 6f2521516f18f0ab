package slots

import (
	"strings"
	"testing"
)

func TestCapacity(t *testing.T) {
	for _, c := range []struct {
		senders, slots, foreign, want int
		limit                         string
	}{
		{10, 10, 0, 4, "max_wal_senders is 10"},
		{10, 10, 2, 3, "max_wal_senders is 10"},
		{20, 10, 1, 7, "max_replication_slots is 10"},
		{10, 1, 0, 0, "max_replication_slots is 1"},
	} {
		if got, limit := Capacity(c.senders, c.slots, c.foreign); got != c.want || !strings.HasPrefix(limit, c.limit+",") {
			t.Errorf("%+v: got %d, %q", c, got, limit)
		}
	}
}
