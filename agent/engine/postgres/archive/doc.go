// Package archive runs a host's restore_command, archive_command and clone_command, and keeps a change of primary from
// leaving a gap in the WAL archive.
//
// The agent's standbys never run restore_command themselves: an archive may hold another server's timeline, which would
// lead a mirror away from acknowledged commits. This package asks only for the segments of a given history, and checks
// the size, system identifier and address of each. It does not check WAL records or data pages; replay does the former.
//
// # Gaps
//
// With archive_mode = on, a standby treats all WAL that it receives as archived. So a [Keeper] does this:
//
//  1. A standby asks the primary for its oldest unarchived segment, records it, and retains the WAL from there on with
//     a slot, as far as its disk allows.
//  2. After a promotion, it removes the "archived" status of those segments. PostgreSQL never recycles a segment
//     without a status. Segments that are gone are reported as a gap.
//  3. It waits a moment for the former primary to report what it has archived since, and queues the other segments one
//     by one. A segment that the archive refuses, as many do a duplicate, is withdrawn so that it blocks no other.
//
// Without restore_command, a refused duplicate cannot be told from a truncated copy, and is reported as such. Whatever
// archive_command has accepted counts as archived.
package archive
