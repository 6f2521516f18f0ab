// Package drift finds differences between two hosts' configurations that clients would notice after a failover, and
// copies the primary's pg_hba.conf rules to a new mirror.
package drift
