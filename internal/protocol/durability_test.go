package protocol

import "testing"

func TestAdd(t *testing.T) {
	for _, tt := range []struct {
		code     string
		critical bool
		want     DurabilityFindings
	}{
		{"commits_not_synchronous", true, DurabilityFindings{Unconfirmed: "text"}},
		{"commits_unchecked", false, DurabilityFindings{Unconfirmed: "text", AwaitsCheck: true}},
		{"canceled_waits", false, DurabilityFindings{Unconfirmed: "text"}},
		{"replication_filter", false, DurabilityFindings{Unreplicated: "text"}},
		{"definitions_unchecked", false, DurabilityFindings{Unreplicated: "text"}},
		{"unlogged_tables", false, DurabilityFindings{Unreplicated: "text", OnlyUnlogged: true}},
		{"databases_split", true, DurabilityFindings{Unconfirmed: "text"}},
		{"groups_split", false, DurabilityFindings{Unconfirmed: "text"}},
		{"binlog_filter", true, DurabilityFindings{Unreplicated: "text", LostAsPrimary: "text"}},
		{"standby_damaged", true, DurabilityFindings{Unreplicated: "text", LostAsMirror: "text"}},
		{"promoted_with_filter", true, DurabilityFindings{Unreplicated: "text"}},
		{"from_a_later_release", true, DurabilityFindings{Unreplicated: "text"}},
		{"from_a_later_release", false, DurabilityFindings{}},
		{"checks_stale", true, DurabilityFindings{Unchecked: true, Failing: "text"}},
		{"checks_pending", false, DurabilityFindings{Unchecked: true}},
		{"clients_locked_out", true, DurabilityFindings{}},
		{"promote_config", true, DurabilityFindings{}},
	} {
		var got DurabilityFindings
		if got.Add(tt.code, tt.critical, "text"); got != tt.want {
			t.Errorf("%s, critical %t: %+v, want %+v", tt.code, tt.critical, got, tt.want)
		}
	}
}
