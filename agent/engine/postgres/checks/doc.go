// Package checks holds the read-only checks that the engine and the doctor share: durability, WAL archiving,
// configuration files, and whether a running primary can be adopted.
package checks
