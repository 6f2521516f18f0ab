package ledger

// levelHealth is the format level that adds [pair.HealthPolicy] and the switchover that leaves a sick primary.
const levelHealth = 10

// SupportsHealthPolicy reports whether every node can decode a pair's settings for sick and lagging hosts.
func (l *Ledger) SupportsHealthPolicy() bool { return l.Level() >= levelHealth }
