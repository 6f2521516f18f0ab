// Package walreport summarizes the transactions in WAL that pg_rewind or a new base backup discards.
package walreport
