// Package sqlservertest is a fake SQL Server for tests: the wire protocol (package tds) and a subset of T-SQL in
// front of a model (package model) of databases, database mirroring and availability groups. It works with
// Microsoft's Go driver and any other client of TDS 7.4 or TDS 8.
//
// It is built from Microsoft's documentation, so a passing test only shows that a program follows that
// documentation.
//
// forms.go lists the supported T-SQL: every statement of packages sqlserver and tsql. Any other statement fails
// with error 102, an unknown column with 207, and an unknown table with 208. A table has one column, and there
// are no multi-statement transactions.
//
// An instance started with NoEndpoint behaves like a new installation: it replicates only once it has an
// endpoint, its peers' certificates, their CONNECT grants and backups. An instance started with an endpoint needs
// none of these. Every instance checks logins and permissions, but not the password policy.
package sqlservertest
