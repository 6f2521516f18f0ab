// Package archive runs a host's restore_command, archive_command and clone_command.
//
// The agent's standbys never run restore_command themselves: an archive may hold another server's timeline, which would
// lead a mirror away from acknowledged commits. This package asks only for the segments of a given history, and checks
// the size, system identifier and address of each. It does not check WAL records or data pages; replay does the former.
package archive
