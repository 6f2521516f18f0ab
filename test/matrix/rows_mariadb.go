package main

import (
	"strings"
	"time"
)

// The engines of the table's pairs.
const (
	onPostgres = "postgres"
	onMariaDB  = "mariadb"
)

// mariaDBLimits override PostgreSQL's.
var mariaDBLimits = map[time.Duration]time.Duration{
	crashLimit: time.Second, hostLimit: 4 * time.Second, switchLimit: time.Second,
}

// notOnMariaDB are the rows that do not apply to MariaDB, and why.
var notOnMariaDB = map[string]string{
	"restore-elsewhere":    "the settings that block writes are in option files, which a backup does not include",
	"archive-whole":        "MariaDB has no WAL archive or timelines",
	"postmaster-stopped":   "sessions are threads of one process; see database-stopped",
	"pgbouncer-switchover": "PgBouncer speaks PostgreSQL's protocol only",
	"wal-full":             "the binlog is on the data disk; see disk-full",
}

// forMariaDB returns a row as it is for a pair of MariaDB.
func forMariaDB(r row) row {
	r.unfit = notOnMariaDB[r.flag]
	r.name = strings.NewReplacer("postmaster", "server", "pg_ctl", "mariadb-admin").Replace(r.name)
	if limit, ok := mariaDBLimits[r.limit]; ok {
		r.limit = limit
	}
	switch {
	case r.flag == "disk-full":
		r.name, r.lasts = "primary's data and binlog disk full for 40 s", 40*time.Second
		r.decision = takesOver("commits hang; failover after three leases").
			withDeadline(35 * time.Second)
	case r.lab.Clocks:
		r.decision.text = "no failover: leases and commits ignore the wall clock"
	}
	r.decision.text = strings.ReplaceAll(r.decision.text, "PostgreSQL", "MariaDB")
	return r
}
