// Package hostfiles preserves a host's configuration files and certificates across pg_rewind and pg_basebackup.
package hostfiles
