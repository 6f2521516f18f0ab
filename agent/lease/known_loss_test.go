package lease_test

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

func warns(codes ...string) func(*lease.Observation) {
	return func(e *lease.Observation) {
		e.Warnings = nil
		for _, code := range codes {
			e.Warnings = append(e.Warnings, lease.Warning{Code: code, Severity: lease.SeverityCritical, Text: code})
		}
	}
}

// TestKnownLossOutlastsFailedCheck: the warning is gone only because its query has failed.
func TestKnownLossOutlastsFailedCheck(t *testing.T) {
	a := armablePrimary(t)
	a.observeEngine(warns("binlog_filter"))
	a.observeEngine(warns("settings_unknown"))
	if a.report().Request == protocol.RequestArm {
		t.Error("it asks to arm without a check")
	}
}

func TestKnownLossKeepsPairExposed(t *testing.T) {
	const critical, notice = lease.SeverityCritical, lease.SeverityNotice
	for _, c := range []struct {
		code               string
		severity           lease.Severity
		onMirror, prevents bool
	}{
		{"subscription_not_synchronous", critical, false, true},
		{"binlog_filter", critical, false, true},
		{"replication_filter", critical, true, true},
		{"definitions_unchecked", notice, true, true},
		{"definitions_differ", lease.SeverityWarning, true, false},
		{"commits_not_synchronous", critical, false, false},
		{"unlogged_tables", lease.SeverityWarning, false, false},
		{"standby_damaged", critical, false, false}, // A damaged primary must be able to fail over.
	} {
		t.Run(c.code, func(t *testing.T) {
			warn := func(a *agent, warnings ...lease.Warning) lease.Report {
				if c.onMirror {
					a.partnerRequests(func(m *lease.PartnerMessage) {
						m.AskLease, m.Engine.Role, m.Engine.Warnings = false, lease.RoleMirror, warnings
					})
				} else {
					a.observeEngine(func(e *lease.Observation) { e.Warnings = warnings })
				}
				return a.report()
			}
			w := lease.Warning{Code: c.code, Severity: c.severity, Text: "the cause"}
			report := warn(leasedPrimary(t), w)
			exposes := report.Request == protocol.RequestExpose && strings.Contains(report.RequestCause, "the cause")
			if exposes != c.prevents {
				t.Errorf("an armed primary requests %v: %q", report.Request, report.RequestCause)
			}
			if got := warn(armablePrimary(t), w).Request; (got != protocol.RequestArm) != c.prevents {
				t.Errorf("an exposed primary requests %v", got)
			}
		})
	}
}
