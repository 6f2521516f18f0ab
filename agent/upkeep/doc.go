// Package upkeep keeps a database's setup in step with its pair: it applies shared settings, overrides the systemd
// units, sets the order of a shutdown, stops a former mirror, and exchanges configurations with the partner.
//
// All of that may be slow, so it runs in the background. No lease and no failover waits for it.
package upkeep
