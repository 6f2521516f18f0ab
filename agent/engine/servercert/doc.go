// Package servercert keeps the certificates that protect replication: the one that the agent issues for a server that
// has none, and those of the partners, which are pinned as their agents sent them.
//
// A pinned certificate is compared byte for byte, so neither its names nor its dates matter. The package does not
// decide when a pin may be replaced or dropped.
package servercert
