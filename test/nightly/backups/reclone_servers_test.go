//go:build linux && long

package backups

import "testing"

func TestReclonePostgres(t *testing.T) { testReclone(t, "postgres") }

func TestRecloneMariaDB(t *testing.T) { testReclone(t, "mariadb") }
