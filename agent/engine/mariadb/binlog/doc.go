// Package binlog parses MariaDB GTIDs, binlogs, relay logs and the output of mariadb-binlog. It needs no server.
package binlog
