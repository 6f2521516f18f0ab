package config

import "testing"

func TestWithDefaultPort(t *testing.T) {
	for typed, want := range map[string]string{
		"witness1": "witness1:7401", "10.0.0.1": "10.0.0.1:7401", "fd00::1": "[fd00::1]:7401",
		"[fd00::1]": "[fd00::1]:7401", "fe80::1%eth0": "[fe80::1%eth0]:7401",
		"witness1:7501": "witness1:7501", "[fd00::1]:7501": "[fd00::1]:7501",
		"": "", "7401": "7401", "w1,w2": "w1,w2", "w1 w2": "w1 w2", "witness1:": "witness1:",
	} {
		if got := withDefaultPort(typed); got != want {
			t.Errorf("%q becomes %q, want %q", typed, got, want)
		}
	}
}
