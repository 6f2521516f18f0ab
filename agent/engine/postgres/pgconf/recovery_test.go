//go:build linux

package pgconf

import (
	"strings"
	"testing"
)

func TestWithoutRecovery(t *testing.T) {
	const text = "# Do not edit\nwork_mem = '5MB'\nprimary_conninfo = 'password=secret'\n" +
		"recovery_target_time='2026-06-01'\nRecovery_Target_Timeline = 'current'\nrestore_command = 'cp a b'\n"
	kept, taken := WithoutRecovery([]byte(text))
	if string(kept) != "# Do not edit\nwork_mem = '5MB'\n" || len(taken) != 4 {
		t.Errorf("kept %q, removed %q", kept, taken)
	}
	if reported := strings.Join(taken, ";"); strings.Contains(reported, "secret") {
		t.Errorf("a password is disclosed: %s", reported)
	}
}
