// Package sqlconn provides persistent SQL sessions to a MariaDB server, and typed queries for its replication status,
// process list, variables and accounts.
package sqlconn
