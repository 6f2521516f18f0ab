// Package tds implements the server side of TDS 7.4, SQL Server's wire protocol: login, batches, remote procedure
// calls, driver transactions, attention, and result sets of the types that catalog views need. It does not parse
// T-SQL; a Session executes the requests.
//
// One port accepts plain connections, TLS negotiated within TDS (encrypt=true), and TDS 8, where TLS comes first
// (encrypt=strict). Login-only encryption (encrypt=false) is not supported: such a client gets a plain connection.
//
// The package is for tests. It is based on the protocol's documentation and on clients, not on SQL Server.
package tds
