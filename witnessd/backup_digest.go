package witnessd

import (
	"hash/maphash"
	"iter"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// epochJump is the least by which the epoch rises at a break glass, or at an adoption without some host. Failovers
// raise it by one.
const epochJump = 100_000

// restoreDigest is a hash of what a restore must find in its backup, because a host that is off cannot supply it: which
// pairs and clusters exist, their hosts, and the epochs that were begun without a host. It leaves out what changes at a
// failover, so that the loss of a site causes no snapshots. A restore takes that from the hosts (rule R15).
//
// Digests can be compared only if they have the same seed.
func restoreDigest(seed maphash.Seed, pairs iter.Seq[pair.Record], clusters []cluster.Record) (sum uint64) {
	type pairKey struct {
		id         pair.ID
		stage      pair.Stage
		generation uint64
		epochJumps protocol.Epoch
	}
	type hostKey struct {
		of       pair.ID
		host     pair.HostID
		instance string
		replica  bool
	}
	// A sum does not depend on the order of the hosts.
	for r := range pairs {
		sum += maphash.Comparable(seed, pairKey{r.ID, r.Stage, r.Revision.Generation(), r.Epoch / epochJump})
		for _, m := range r.Members {
			sum += maphash.Comparable(seed, hostKey{r.ID, m.Host, m.Instance, false})
		}
		for _, c := range r.Replicas.All() {
			sum += maphash.Comparable(seed, hostKey{r.ID, c.Host, c.Instance, true})
		}
	}
	for _, c := range clusters {
		for _, n := range c.Nodes {
			sum += maphash.Comparable(seed, hostKey{of: c.ID, host: n.Host})
		}
	}
	return sum
}
