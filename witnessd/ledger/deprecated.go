package ledger

import "github.com/witnessd/witnessd/witnessd/pair"

// Asked is the former name of [AuditDetails].
//
// Deprecated: use [AuditDetails].
type Asked = AuditDetails

// Audits is the former name of [Ledger.SupportsAudit].
//
// Deprecated: use [Ledger.SupportsAudit].
func (l *Ledger) Audits() bool { return l.SupportsAudit() }

// Shares is the former name of [Ledger.SupportsSharedConfig].
//
// Deprecated: use [Ledger.SupportsSharedConfig].
func (l *Ledger) Shares() bool { return l.SupportsSharedConfig() }

// Drills is the former name of [Ledger.SupportsDrills].
//
// Deprecated: use [Ledger.SupportsDrills].
func (l *Ledger) Drills() bool { return l.SupportsDrills() }

// Carries is the former name of [Ledger.HasLabels].
//
// Deprecated: use [Ledger.HasLabels].
func (l *Ledger) Carries(id pair.ID, labels []string) bool { return l.HasLabels(id, labels) }
