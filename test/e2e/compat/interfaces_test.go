package main

import (
	"slices"
	"strings"
	"testing"
)

const sample = `Usage:
  tool [command]

Available Commands:
  run   Run it

Flags:
  -o, --output form   form of the output
                      (default table)
      --force         do it anyway
      --wait time[=1h]   wait

# TYPE witnessd_pairs gauge
witnessd_pairs{state="armed",note="a=\"b\""} 1
`

// TestCompare plants each kind of change in a help text or a scrape.
func TestCompare(t *testing.T) {
	read := func(text string) features {
		f := features{}
		for _, name := range f.addHelp("tool", text) {
			f.add("tool", name)
		}
		f.addMetrics(text)
		return f
	}
	if got := (features{}).addHelp("tool", sample); !slices.Equal(got, []string{"run"}) {
		t.Errorf("subcommands are %q, want run", got)
	}
	for _, tt := range []struct{ old, next, want string }{
		{"do it anyway", "reworded\n      --new   added", ""},
		{"Available Commands:", "Examples:\n  tool run\n\nRun things:", ""},
		{"armed", "exposed", ""},
		{"  run ", "  start ", "tool run"},
		{"--force ", "--force when ", "tool --force"},
		{" time[=1h]", "=TIME", ""},
		{" time[=1h]", "", "tool --wait=VALUE"},
		{"-o, ", "    ", "is also -o"},
		{"default table", "default json", "defaults to table"},
		{"gauge", "counter", "is a gauge"},
		{"state=", "status=", "has label state"},
	} {
		err := compare("features", read(sample), read(strings.Replace(sample, tt.old, tt.next, 1)), nil)
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%q changed to %q: got %v, want %q", tt.old, tt.next, err, tt.want)
		}
	}
	if compare("features", features{}, features{}, nil) == nil {
		t.Error("an empty comparison passed")
	}
}
