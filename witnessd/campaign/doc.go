// Package campaign decides the next steps of a rolling operation on many pairs: draining hosts, moving primaries
// back, restarting a fleet, running a script on each host, or moving pairs to another site.
//
// A [Campaign] is the replicated state. [Next] takes the campaign and the leader's [FleetView], and returns the
// steps to start. A pair's step is an ordinary operator's request. The resulting procedure carries the campaign's
// id, and one log entry ends both the procedure and the step ([Campaign.Follow]). A new leader therefore resumes
// from the record alone, and no step runs twice.
//
// Like package pair, it reads no clock, does no I/O and starts no goroutine.
package campaign
