package ledger

// levelDiscard is the format level that adds a pair's disposable tables, and AcceptDiscard of its operations.
const levelDiscard = 11

// SupportsDiscard reports whether every node can decode that the loss of a primary's local data was accepted.
func (l *Ledger) SupportsDiscard() bool { return l.Level() >= levelDiscard }
