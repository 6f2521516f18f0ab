package view

import "testing"

func TestDrainedHostWithPrimary(t *testing.T) {
	for primaries, want := range []string{"drained", "drained; not safe to stop: it still runs a primary"} {
		h := Host{Drained: "drained", Primaries: primaries, Mirrors: 1}
		if got := h.Note().Text; got != want {
			t.Errorf("with %d primaries the note is %q, want %q", primaries, got, want)
		}
	}
}
