package ledger

// levelDiscard is the format level that adds a pair's disposable tables, AcceptDiscard of its operations, and
// what a switchover has discarded.
const levelDiscard = 11

// SupportsDiscard reports whether every node can decode that the loss of a primary's local data was accepted.
func (l *Ledger) SupportsDiscard() bool { return l.Level() >= levelDiscard }
