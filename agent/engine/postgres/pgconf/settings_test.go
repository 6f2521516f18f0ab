package pgconf

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestReceiverName(t *testing.T) {
	for pair, want := range map[string]string{
		"sales": "witness_sales_00213a71", "Sales-DB.1": "witness_sales_db_1_00213a71", "käse": "witness_k_se_00213a71",
		strings.Repeat("x", 90): "witness_" + strings.Repeat("x", 46) + "_00213a71",
	} {
		if got := ReceiverName(pair, "db2"); got != want {
			t.Errorf("%q: got %q, want %q", pair, got, want)
		}
	}
	const id = "0b0e5a6e-6f5c-4d0e-9d5e-0123456789ab"
	this := ReceiverName(id, "db2")
	for name, want := range map[string]bool{
		// the earlier format, without the host.
		ReceiverName(id, "db3"): true, "witness_0b0e5a6e_6f5c_4d0e_9d5e_0123456789ab": true,
		ReceiverName("sales", "db2"): false,
	} {
		if this == name || SamePair(this, name) != want {
			t.Errorf("%s and %s: SamePair is %t, want %t", this, name, !want, want)
		}
	}
}

func TestManagedSettings(t *testing.T) {
	names := ManagedSettings()
	unique := map[string]bool{}
	for _, name := range names {
		unique[name] = true
	}
	if len(slices.Collect(maps.Keys(unique))) != len(names) || !unique["primary_conninfo"] {
		t.Errorf("managed: %v", names)
	}
}
