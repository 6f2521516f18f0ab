// Package gate is the built-in TCP proxy, which connects clients on either host to the primary. It forwards to
// the local database while this host accepts writes, and to the partner's gate while the partner does. In
// between, new connections wait.
//
// A connection ends with the route under which it was opened. A local route expires with the write lease, on the
// boot-time clock. The gate has its own timer and checks the clock before every transfer, so a paused and resumed
// process does not deliver stale buffers. It fences only its own clients, and only while the process runs or is
// dead; package fence has no such limit.
//
// Gates cannot loop: a connection to the partner's gate starts with a PROXY protocol header with the client's
// address, and is forwarded only to that gate's local database.
//
// On Linux a gate that stops can pass its sessions to the next process (Options.KeepSessions). No byte is lost or
// repeated, and none moves until that process resumes them under a route with the same destination.
//
// On Linux a few threads with one epoll set each move the data: small messages through a per-thread buffer,
// streams by splice. An idle connection costs two descriptors and a few hundred bytes. Other systems and non-TCP
// connections use two goroutines.
package gate
