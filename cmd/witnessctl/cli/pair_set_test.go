package cli

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestTimingWarnings(t *testing.T) {
	type host = *witnessv1.HostState
	const fast = "--profile fast" // leaves room for 275 ms
	for _, tt := range []struct {
		name, flags string
		edit        func(host)
		want        string // on stderr; empty: nothing
	}{
		{"at the limit", fast, func(h host) { h.Report.Delays.StallMs = 275 }, ""},
		{"stall", fast, func(h host) { h.Report.Delays.StallMs = 276 }, "pair set sales --profile default"},
		{"witness", "--lease 1s", func(h host) { h.Report.Delays.WitnessMs = 1200 }, "--profile patient"},
		{"partner", fast, func(h host) { h.Report.Delays.PartnerMs = 9000 }, "No profile fits"},
		{"slow from the start", fast, func(h host) { h.Report.Delays = &witnessv1.Delays{StallMs: 400} }, "stall 400ms"},
		{"just started", fast, func(h host) { h.Report.Delays.MeasuredMs = 20_000 }, "only 20s"},
		{"no delays", fast, func(h host) { h.Report.Delays = nil }, "db2 are not measured"},
		{"unreachable", fast, func(h host) { h.Fresh, h.Age = false, seconds(60) }, "not reporting"},
		{"on time for the old lease", fast, func(h host) { h.Fresh, h.Age = false, seconds(2) }, ""},
		{"timing unchanged", "--rto 1m", func(h host) { h.Report.Delays = nil }, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withHarness(t, func(c *harness) {
				p := nodetest.Pair("sales", nodetest.Paused)
				p.LongestLease, p.Policy.Lease = seconds(3), seconds(1)
				p.Policy.Heartbeat, p.Policy.Guard = durationpb.New(200*time.Millisecond), durationpb.New(250*time.Millisecond)
				for _, h := range p.GetHosts() {
					h.Report.Delays = &witnessv1.Delays{WitnessMs: 90, PartnerMs: 2, StallMs: 5, MeasuredMs: 60_000}
				}
				tt.edit(p.GetHosts()[1])
				c.setPair(p)
				c.Say("SetPolicy", &witnessv1.SetPolicyResponse{Pair: p})
				c.expect("pair set sales -o json "+tt.flags, exitDone)
				got := c.err.String()
				if !strings.Contains(got, tt.want) || tt.want == "" && got != "" || !json.Valid([]byte(c.out.String())) {
					t.Errorf("want JSON, and %q on stderr:\n%s", tt.want, c.allOutput())
				}
				c.expect("pair show sales", exitDone, "db1: witness 90ms, partner 2ms, stall 5ms")
			})
		})
	}
}
