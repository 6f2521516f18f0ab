// Package logical follows the guide to logical replication with a real subscriber and pg_recvlogical. Its test takes
// minutes and runs only with -tags long, on PostgreSQL 17 unless POSTGRES_MAJOR names a later version.
package logical
