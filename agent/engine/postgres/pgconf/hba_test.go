//go:build linux

package pgconf

import (
	"net"
	"strings"
	"testing"
)

// TestAdmits: the first rule that applies decides.
func TestAdmits(t *testing.T) {
	rule := func(kind, databases, user, address, mask, method string) HBARule {
		return HBARule{kind, strings.Split(databases, ","), []string{user}, address, mask, method}
	}
	from := net.ParseIP("10.0.0.2")
	for name, way := range map[string]struct {
		rules            []HBARule
		database         string
		admitted, unsure bool
	}{
		"none": {database: "replication"},
		"all does not match " +
			"replication": {rules: []HBARule{rule("host", "all", "r", "all", "", "trust")}, database: "replication"},
		"all databases": {rules: []HBARule{rule("host", "all", "r", "all", "", "trust")}, database: "x",
			admitted: true},
		"another user": {rules: []HBARule{rule("host", "replication", "s", "all", "", "trust")},
			database: "replication"},
		"group": {rules: []HBARule{rule("host", "replication", "+s", "all", "", "trust")},
			database: "replication", unsure: true},
		"local": {rules: []HBARule{rule("local", "replication", "r", "", "", "trust")},
			database: "replication"},
		"network": {rules: []HBARule{rule("host", "replication", "all", "10.0.0.0", "255.255.255.0",
			"md5")}, database: "replication", admitted: true},
		"another network": {rules: []HBARule{rule("host", "replication", "all", "10.0.1.0", "255.255.255.0",
			"md5")}, database: "replication"},
		"other kind of address": {rules: []HBARule{rule("host", "replication", "all", "::", "::", "md5")},
			database: "replication"},
		"name": {rules: []HBARule{rule("host", "replication", "all", "db2", "", "md5")},
			database: "replication", unsure: true},
		"rejected by an earlier rule": {rules: []HBARule{rule("host", "replication", "r", "all", "", "reject"),
			rule("host", "replication", "r", "all", "", "trust")}, database: "replication"},
	} {
		admitted, unsure := Admits(way.rules, way.database, "r", from)
		if admitted != way.admitted || unsure != way.unsure {
			t.Errorf("%s: %v, %v", name, admitted, unsure)
		}
	}
}
