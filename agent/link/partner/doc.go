// Package partner is the client and the server of the links between the agents of a pair. Links carry partner leases,
// configurations, catalogs and replication passwords; a second connection carries the clients of virtual addresses. The
// guarantees of package link apply here too.
package partner
