// Package mirroring drives the mirrored databases of one SQL Server instance without SQL Server's own witness:
// SAFETY FULL, WITNESS OFF. The databases of a pair form a unit and fail over together, in a fixed order.
//
// # Write access
//
// Database roles persist across restarts, and a principal without a witness accepts writes whenever it runs. SQL
// Server has no setting that prevents this, so the agent enforces it:
//
//   - Before Promote opens a database to clients, it saves the session's mirroring_guid and role_sequence. A
//     principal with another sequence results from a role switch that the witness has not confirmed. It is
//     reported as a waiting mirror while its partner is connected, because the partner is then certainly a mirror.
//   - A disconnected principal always counts as a primary, and the agent stops it unless the witness's record
//     names this host. A former principal is started only while its partner is reachable.
//   - The fence kills the process, and with it every other database of the instance, and waits for the kernel to
//     report the exit.
//
// # Data loss
//
// A principal that loses its mirror keeps committing, and that cannot be prevented. The engine therefore reports
// a bound (State.LossBound: lease plus fence time), and the next poll reports that commits no longer wait for the
// mirror. Nothing is lost if the primary's process or host dies while its databases are SYNCHRONIZED. Nothing is
// lost when packets are dropped either, provided that lease plus fence time is below PARTNER TIMEOUT, because
// commits wait that long.
//
// Forced service requires evidence: this instance saw each session SYNCHRONIZED when it was last connected, with
// the same GUID and role_sequence, and has not restarted since. Afterwards the former principal is SUSPENDED, and
// resuming discards its commits that the new principal lacks. The engine resumes only if the last poll before the
// old process exited rules out such commits.
//
// Service is never forced while this instance's endpoint is stopped (endpoint.go, force.go). Commits with
// DELAYED_DURABILITY = FORCED wait for no disk, so they never count as held. A database that cannot be opened
// stays in the unit (inaccessible.go): if it is damaged and the mirror was synchronized, the primary reports a
// stall and its agent steps down.
//
// # Readiness
//
// Promote, ReleaseCommits and HandOver are plans of package supervisor. Every poll returns the results of their
// checks (readiness.go) and its own findings (warnings.go).
//
// The package is built from Microsoft's documentation and tested against a fake (package sqlservertest), not
// against SQL Server.
package mirroring
