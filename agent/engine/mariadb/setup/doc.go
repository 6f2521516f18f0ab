// Package setup discovers a MariaDB server for `witness-agent setup`.
package setup
