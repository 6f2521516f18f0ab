package view

import (
	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// findKnownLoss returns the warning of the primary or the mirror that keeps the pair from being armed, or nil.
func findKnownLoss(p *witnessv1.Pair, host string) *witnessv1.Warning {
	for _, w := range currentWarnings([]*witnessv1.HostState{findHost(p, host)}) {
		critical := w.GetSeverity() == witnessv1.Severity_SEVERITY_CRITICAL
		if protocol.PreventsArming(w.GetCode(), critical, host == p.GetPrimary()) {
			return w
		}
	}
	return nil
}

// describeKnownLoss returns why the pair is not armed although its mirror replicates, or "" if no warning is the cause.
func describeKnownLoss(p *witnessv1.Pair) string {
	for _, host := range []string{p.GetPrimary(), p.GetMirror()} {
		if w := findKnownLoss(p, host); w != nil {
			return "a failover could lose rows: " + host + ": " + w.GetText()
		}
	}
	return ""
}

func fixKnownLossStep(p *witnessv1.Pair, host string) NextStep {
	w := findKnownLoss(p, host)
	if w == nil {
		return agentStep(p, host, "doctor", "find out why a failover could lose rows of "+host)
	}
	fix := warningStep(w)
	fix.Text = "to arm the pair again, " + fix.Text
	if fix.Command == "" || fix.Host == "" { // otherwise the command names its host
		fix.Text += " (on " + host + ")"
	}
	return fix
}
