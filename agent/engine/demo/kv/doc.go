// Package kv is the small replicated key-value database behind the demo engine. It demonstrates and tests failover
// with a real process and a real file, on a machine without a database.
//
//   - A write is acknowledged only after it is flushed here and, while commits are held, on the synchronous mirror.
//   - A server always starts as a mirror, and rejects writes until it is promoted through its admin socket. Permission
//     to commit without the mirror also ends with the process.
//   - A mirror whose log is not a prefix of the primary's gets a full copy, and has no data until that is complete.
//   - A replica is a mirror that releases no commit. With a delay, it hides recent commits from readers until the
//     process exits.
//
// The protocol is line-based, so netcat works as a client:
//
//	SET key value    OK                       value is the rest of the line; without one the key goes
//	GET key          VALUE value | NONE
//	KEYS             KEY key, for each; then END
//	ROLE             ROLE primary | ROLE mirror
//
// Errors have the form "ERR code text". The code readonly means that nothing was written and that another server may be
// the primary.
//
// There is no log compaction, encryption or authentication, so do not store real data in it.
package kv
