package durability

import "testing"

func TestAdd(t *testing.T) {
	for _, tt := range []struct {
		code     string
		critical bool
		want     Findings
	}{
		{"commits_not_synchronous", true, Findings{Unconfirmed: "text"}},
		{"commits_unchecked", false, Findings{Unconfirmed: "text", AwaitsCheck: true}},
		{"canceled_waits", false, Findings{Unconfirmed: "text"}},
		{"replication_filter", false, Findings{Unreplicated: "text"}},
		{"definitions_unchecked", false, Findings{Unreplicated: "text"}},
		{"unlogged_tables", false, Findings{Unreplicated: "text", OnlyUnlogged: true}},
		{"databases_split", true, Findings{Unconfirmed: "text"}},
		{"groups_split", false, Findings{Unconfirmed: "text"}},
		{"binlog_filter", true, Findings{Unreplicated: "text", LostAsPrimary: "text"}},
		{"standby_damaged", true, Findings{Unreplicated: "text", LostAsMirror: "text"}},
		{"promoted_with_filter", true, Findings{Unreplicated: "text"}},
		{"from_a_later_release", true, Findings{Unreplicated: "text"}},
		{"from_a_later_release", false, Findings{}},
		{"checks_stale", true, Findings{Unchecked: true, Failing: "text"}},
		{"checks_pending", false, Findings{Unchecked: true}},
		{"clients_locked_out", true, Findings{}},
		{"promote_config", true, Findings{}},
	} {
		var got Findings
		if got.Add(tt.code, tt.critical, "text"); got != tt.want {
			t.Errorf("%s, critical %t: %+v, want %+v", tt.code, tt.critical, got, tt.want)
		}
	}
}
