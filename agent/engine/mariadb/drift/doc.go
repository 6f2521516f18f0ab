// Package drift describes a MariaDB server as facts, and compares two such descriptions.
package drift
