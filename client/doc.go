// Package client is the Go client of the witness's gRPC API. witnessctl is built on it.
//
// A [Client] presents all nodes of a witness as one gRPC connection. Any node accepts any call, so a node that is
// down, frozen or cut off from the leader only means that the next one is tried, within the call's deadline.
//
//	c, err := client.New(client.Config{Endpoints: endpoints, CertDir: "/etc/myapp/witness"})
//	...
//	pairs, err := c.Admin().ListPairs(ctx, &witnessv1.ListPairsRequest{})
//
// # Retries
//
// A call is retried as long as it is known to have changed nothing. If a request for a change was sent and its
// response was lost, the call fails with OutcomeUnknown set: sending it again could, for example, switch a pair over
// twice. The [Idempotent] option allows that retry. It is safe for SetReplica, AddClusterNode and SetCluster, and for a
// request that names the expected epoch and ends it, such as PromoteReplica or ForceCluster.
//
// # Errors
//
// A call that fails returns one of these:
//
//   - [*RefusalError]: the witness refused the request. [ReasonOf] returns the reason code.
//   - [*UnavailableError]: no node gave a result in time.
//   - [*CanceledError]: the caller canceled the context.
//   - [ErrClosed]: the client was closed.
//   - any other gRPC status error: an internal error of a node, or a method that its release does not have.
//
// # Watches
//
// [Client.WatchPairs], [Client.WatchEvents] and [Client.WaitProcedure] continue on another node when theirs fails or
// stops sending. [Watch] does the same for any other stream.
package client
