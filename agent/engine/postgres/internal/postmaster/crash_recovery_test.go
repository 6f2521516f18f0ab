//go:build linux

package postmaster

import (
	"testing"
)

func TestOfData(t *testing.T) {
	for reported, want := range map[string]bool{
		"WAL contains references to invalid pages":                                    true,
		`could not write to file "pg_wal/xlogtemp.7": No space left on device`:        false,
		`directory "/space" does not exist; Create this directory for the tablespace`: false,
		"recovery aborted because of insufficient parameter settings":                 false,
		"its log names no cause; see /x":                                              false,
	} {
		if got := IsDataFault(reported); got != want {
			t.Errorf("%s: %v", reported, got)
		}
	}
}
