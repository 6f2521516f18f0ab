package postgres

// This file is the client that writes and reads the table of a failover drill.
