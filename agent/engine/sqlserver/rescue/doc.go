// Package rescue is the engine sqlserver-rescue (mode 0), for pairs that keep SQL Server's own witness.
//
// SQL Server remains in charge of failover. A principal with a witness has quorum only while it is connected to
// its mirror or that witness. After the witness fails, losing the mirror therefore stops a healthy principal, in
// every pair that shares the witness. Microsoft recommends removing the witness while it is down.
//
// The engine automates that. If the witness stays disconnected while all sessions are SYNCHRONIZED, the engine
// removes it, sets a spare if there is one, and restores the preferred witness once it has been reachable long
// enough. Every change is read back. The engine changes nothing else and grants no write access, so a failed or
// missing agent leaves SQL Server as it was.
//
// Limits: SQL Server rejects SET WITNESS after a second failure, so the engine cannot help if the mirror is lost
// within rescue.patience of the witness. There is no automatic failover while a session has no witness, which
// without a spare lasts until the preferred one is back.
//
// decide.go holds the pure decision, state.go the state, and loop.go executes the steps.
package rescue
