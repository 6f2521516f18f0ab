// Package sqlserver holds the code shared by the SQL Server engines: configuration, connections, statements,
// error classification, positions that combine several databases' LSNs, and health checks.
//
// The engines are subpackages: mirroring (mode 1, database mirroring without SQL Server's witness), availability
// (mode 2, availability groups with CLUSTER_TYPE = EXTERNAL) and rescue (mode 0, pairs that keep SQL Server's own
// witness). They send only the statements in statements*.go, so that an administrator can review them in one
// place and the script that grants permissions can be tested against them.
//
// The package was built from Microsoft's documentation and tested against a fake (package sqlservertest), not
// against SQL Server. docs/reference/sql-server.md lists what must be validated on a real server.
package sqlserver
