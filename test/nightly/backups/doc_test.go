// Package backups follows docs/guides/backups.md with the real pgBackRest and Barman, under writers. Most of its tests
// need -tags long, root, and Debian's packages pgbackrest and barman.
package backups
