// Package walreport summarizes the transactions in WAL that pg_rewind or a new base backup discards.
//
// # Canceled waits
//
// The package counts the waits for the mirror that were canceled or terminated on a primary. Such a commit is
// visible, and its client may be told of a success, although the mirror does not have it.
//
// PostgreSQL has no counter for this, but logs a warning before it answers the client. The count is therefore taken
// from the server log, and covers the WAL that the mirror has not confirmed. It is unknown if part of that log is
// missing, suppressed or translated. Translated messages are counted all the same, if they are in UTF-8 or ASCII.
//
// The server does not sync its log. After a power cut the count is unknown if commits were known to be stuck or the
// agent was stopped. A wait that was canceled in the moment before the cut, while the mirror still seemed to keep up,
// goes unnoticed.
package walreport
