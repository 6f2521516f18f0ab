// Package datadir manages the files next to a data directory: copies that a clone replaced, commits that a rejoin
// removed, and the history of failed clones. [Decide] says what may happen to such data.
//
// # Saved commits
//
// The package stores the data that a rejoin removes from a database, in directories beside the data directory
// (rule R28). Engines examine the data and define the format of its summary; the store owns the order of the steps.
//
// Wherever a rejoin is interrupted:
//
//   - the data is in its old place or in a saved directory;
//   - once commits have left their old place, the agent has a draft or a report of them;
//   - no directory has a summary that was written for other contents.
//
// A directory is deleted only if its summary proves that the primary had all of it. A missing, unreadable or outdated
// summary proves nothing. A crash may repeat a report, or leave a warning about a directory that was expendable.
package datadir
