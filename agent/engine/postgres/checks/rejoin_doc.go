package checks

// This file holds the dry runs of pg_rewind and of a clone. They change nothing.
//
// Each host checks its own files in advance, because a failover can make it the source or the target. A standby checks
// both hosts again just before it stops its server. Neither check reads the contents of files.
