package engine

import "github.com/witnessd/witnessd/agent/lease"

type (
	// Warning is one thing that an operator should fix.
	Warning = lease.Warning
	// Severity ranks warnings.
	Severity = lease.Severity
)

// The severities, from the least to the most severe.
const (
	SeverityNotice   = lease.SeverityNotice
	SeverityWarning  = lease.SeverityWarning
	SeverityCritical = lease.SeverityCritical
)
