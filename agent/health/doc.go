// Package health finds out what the agent knows of its host: it polls the database, probes the partner's database and
// the state disk, measures replication lag, and collects the agent's own warnings.
//
// It decides nothing. Observations go to the agent's loop as events of package hold.
package health
