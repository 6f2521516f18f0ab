package engine

// Partner is the other host of a pair, as far as it is known.
type Partner struct {
	Address string // host:port of its instance; only for an Examiner
	Pair    string // the pair's name, for commands that are printed
	Self    string // this host's name
	Host    string // the partner's name; "" while there is none
	// Description is the partner's [Comparer] description. It is nil if there is none, as with an older agent.
	Description []byte
	// Accepted has the names or patterns of the differences that the operator has accepted on this host.
	Accepted []string
}

// Comparer is an optional interface for detecting configuration drift between the hosts: pg_hba.conf rules, settings,
// plugins, files, and anything else that clients depend on after a failover. Differences appear in [State].Warnings
// and never decide a role change. The SQL Server engines also use it to learn the partner's certificate.
type Comparer interface {
	// Description returns this instance's configuration for the partner's engine, or nil if it is not known yet. It
	// contains no secrets and never blocks.
	Description() []byte
	// Compare passes in the latest information on the partner. It is idempotent and never blocks.
	Compare(partner Partner)
}
