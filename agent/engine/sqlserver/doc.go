// Package sqlserver holds the code shared by the SQL Server engines: configuration, connections, statements,
// error classification, positions that combine several databases' LSNs, and health checks.
//
// The engines are subpackages: mirroring (mode 1, database mirroring without SQL Server's witness), availability
// (mode 2, availability groups with CLUSTER_TYPE = EXTERNAL) and rescue (mode 0, pairs that keep SQL Server's own
// witness). They send only the statements in statements*.go, so that an administrator can review them in one
// place and the script that grants permissions can be tested against them.
//
// The package was built from Microsoft's documentation and tested against a fake (package sqlservertest), not
// against SQL Server. docs/guides/sql-server-conformance.md says how to validate it on a real server.
//
// Where the documentation is unclear, the fake has a switch (model.Behavior), and both answers are tested.
// "make demo ENGINE=sqlserver-mirroring" and ENGINE=sqlserver-ag print the write downtime on the fake. A real server
// adds its own time, mainly for redo, and a group that loses a host waits for about its SESSION_TIMEOUT.
package sqlserver
