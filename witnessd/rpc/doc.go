// Package rpc is the gRPC server of a witness node. Every node accepts every call of proto/witness/v1. A follower
// forwards calls that need the leader, and relays its agents' sessions to it. Agents, load balancers and users
// therefore need not know the leader, and a leader change does not break their streams.
//
// The package converts messages and checks rights. It decides nothing: pairs are handled by the [Term] while this
// node leads, and Raft membership by the [Group].
//
// # Layout
//
// A call passes admission control (admission.go), authorization (authorize.go, with the table in rights.go),
// forwarding (forward.go) and auditing (audit.go). The services are below internal/:
//
//   - agents: agent sessions and their relay to the leader
//   - admin: the admin, witness and enrollment services
//   - backend: the node state that the server and the services share
//   - convert: conversion between protobuf messages and domain types
//
// # Guarantees
//
//   - The leader timestamps the receipt of a heartbeat; a relay adds nothing (rule R1).
//   - A mutating call is forwarded again only if it is known not to have reached a leader.
//   - Every refusal has a reason code, a message and, where possible, a remedy. Only package apierr maps reasons
//     to gRPC codes.
//
// Sessions use grpc-go, at five goroutines each. The alternative would be our own HTTP/2 server in front of every
// lease.
package rpc
