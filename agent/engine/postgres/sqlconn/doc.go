// Package sqlconn runs SQL and replication commands over a connection, and classifies PostgreSQL's errors.
package sqlconn
