// Package mariadb drives one MariaDB instance (10.11 to 11.8, on Linux) for the agent: it starts the server,
// makes it follow, promotes it, holds its commits for the mirror, hands over and fences.
//
// # Who may let a client write
//
// Every start, by whomever, reads an option file of the agent's (gate.go) and comes up read-only, with commits that
// wait for a mirror. The right to write is given to the running process alone, and ends with it.
//
// # What decides how a server is started
//
// After a crash of a primary its log may have transactions that nobody was told of. If it goes on as the primary they
// stay; if another host is the primary they must go, and can go only at the first start. So a server is not started
// before it is known which of the two it will be (follow.go), and one that was cut is not promoted before it has
// caught up.
//
// # What a mirror has received
//
// It is acknowledged when it is in the relay log, and START SLAVE deletes that log after a restart. So the engine
// has the server apply it first, whatever comes next (relay.go).
//
// # What makes a pair ready
//
// Promotion, release and handover are plans (promote.go, release.go, handover.go). Each required step has a check, and
// checks.go runs those of the instance's role all the time.
package mariadb
