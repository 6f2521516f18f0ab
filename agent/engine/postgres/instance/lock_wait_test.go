//go:build linux

package instance

import "testing"

func TestLockedLoginTitle(t *testing.T) {
	for title, want := range map[string]bool{
		"postgres: postgres postgres [local] startup waiting":                   true,
		"postgres: 17/main: app postgres 10.0.0.7(5123) authentication waiting": true,
		"postgres: postgres template1 [local] startup waiting":                  false,
		"postgres: 17/main: postgres shop 10.0.0.7(5123) startup waiting":       false,
		"postgres: postgres postgres [local] SELECT waiting":                    false,
		"postgres: postgres postgres [local] startup":                           false,
		"postgres: startup waiting":                                             false,
	} {
		if got := isLockedLoginTitle(title, "postgres"); got != want {
			t.Errorf("%q: got %v, want %v", title, got, want)
		}
	}
}
