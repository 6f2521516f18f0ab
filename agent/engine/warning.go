package engine

import "github.com/witnessd/witnessd/agent/hold"

type (
	// Warning is one thing that an operator should fix.
	Warning = hold.Warning
	// Severity ranks warnings.
	Severity = hold.Severity
)

// The severities, from the least to the most severe.
const (
	SeverityNotice   = hold.SeverityNotice
	SeverityWarning  = hold.SeverityWarning
	SeverityCritical = hold.SeverityCritical
)
