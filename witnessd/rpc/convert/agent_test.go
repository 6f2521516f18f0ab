package convert

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// TestHooksAreCut: hook results are truncated to one short line.
func TestHooksAreCut(t *testing.T) {
	m := &witnessv1.PairReport{}
	for n := range uint64(100) {
		m.Hooks = append(m.Hooks, &witnessv1.HookResult{Sequence: n + 1, Event: strings.Repeat("e", 1000),
			Command: strings.Repeat("ç", 1000), Detail: strings.Repeat(" exit\n\tstatus\x00 1 \u2028", 1000)})
	}
	r, bad := toReport(m)
	if bad != nil {
		t.Fatal(bad)
	}
	if len(r.Hooks) != limits.MaxHooks || r.Hooks[0].Sequence != 1 {
		t.Errorf("%d hooks from %d on, want the %d oldest", len(r.Hooks), r.Hooks[0].Sequence, limits.MaxHooks)
	}
	for _, h := range r.Hooks {
		if len(h.Event) > limits.NameBytes || len(h.Command) > limits.CommandBytes || len(h.Detail) > limits.OutputBytes ||
			!utf8.ValidString(h.Command) ||
			!strings.HasPrefix(h.Detail, "exit status 1 exit status 1 ") {
			t.Errorf("got %+v", h)
		}
	}
}

func TestWhoNeedsALease(t *testing.T) {
	for name, test := range map[string]struct {
		report *witnessv1.PairReport
		want   bool
	}{
		"primary with a mirror":         {&witnessv1.PairReport{AskLease: true, HearsPartner: true}, false},
		"its mirror is overdue":         {&witnessv1.PairReport{AskLease: true, HearsPartner: true, Urgent: true}, true},
		"older agent without a partner": {&witnessv1.PairReport{AskLease: true}, true},
		"sole primary":                  {&witnessv1.PairReport{AskLease: true, ServesFor: durationpb.New(-1)}, false},
		"mirror":                        {&witnessv1.PairReport{Urgent: true}, false},
		"its site standby is lost":      {&witnessv1.PairReport{SiteRequest: witnessv1.SiteRequest_SITE_REQUEST_DISARM}, true},
	} {
		hb, bad := ToHeartbeat(&witnessv1.Heartbeat{Pairs: []*witnessv1.PairReport{test.report}})
		if bad != nil || hb.NeedsLease != test.want {
			t.Errorf("%s: %t, %v", name, hb.NeedsLease, bad)
		}
	}
}

// TestAnnouncedIntervalIsBounded: no agent can make its report hold for an hour.
func TestAnnouncedIntervalIsBounded(t *testing.T) {
	for sent, want := range map[time.Duration]time.Duration{-1: 0, time.Second: time.Second, time.Hour: 15 * time.Second} {
		if hb, _ := ToHeartbeat(&witnessv1.Heartbeat{ReportInterval: durationpb.New(sent)}); hb.ReportInterval != want {
			t.Errorf("%v is taken for %v, want %v", sent, hb.ReportInterval, want)
		}
	}
}

func TestOnlyAgentsBefore050AreRefused(t *testing.T) {
	for version, isRefused := range map[string]bool{
		"v0.1.0": true, "v0.4.0 (70e5065e0000)": true, "v0.3.0 (a78fe27b0000, modified)": true,
		"unreleased (a78fe27b0000)": true, "unreleased (commit unknown)": true,
		"v0.0.0-20261228050559-a78fe27b1edc": true,
		"v0.5.0":                             false, "v0.5.0 (commit unknown)": false, "v0.6.0-dev (728e911c0000, modified)": false,
		"v0.4.1-dev (d686e98e0000)": false, "v0.10.0": false, "v0.40.0": false, "v1.4.0": false, "test": false, "": false,
	} {
		_, bad := ToAgent(&witnessv1.Hello{Host: "db1", AgentId: "id", Start: "1", Version: version})
		if (bad != nil) != isRefused || (bad != nil && !strings.Contains(bad.Do, "to 0.5.0 first")) {
			t.Errorf("version %q: refusal %v", version, bad)
		}
	}
}
