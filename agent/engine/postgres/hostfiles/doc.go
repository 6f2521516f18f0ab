// Package hostfiles preserves a host's configuration, certificates, logs, other files and file attributes across
// pg_rewind and pg_basebackup.
package hostfiles
