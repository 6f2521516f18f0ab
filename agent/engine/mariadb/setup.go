//go:build linux

package mariadb

import "github.com/witnessd/witnessd/agent/engine/mariadb/internal/setup"

// Find discovers the packaged MariaDB server on this host, if any. The configuration lacks only Advertise.
func Find() ([]Config, error) { return setup.Find() }

// CheckEmpty fails unless the data directory is empty and can receive a clone.
func CheckEmpty(c Config) error { return setup.CheckEmpty(c) }
