//go:build linux

package instance

import (
	"strings"
	"testing"
)

func TestDefaultLacksOnlyTwo(t *testing.T) {
	c := Default()
	c.DataDir, c.Listen = "/var/lib/postgresql/15/main", "10.0.0.1:5432"
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
	err := Default().Validate()
	if err == nil || strings.Count(err.Error(), "\n") != 1 {
		t.Errorf("the default configuration: %v", err)
	}
}

func TestValidate(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"data_dir":                     func(c *Config) { c.DataDir = "data" },
		"bin_dir":                      func(c *Config) { c.BinDir = "bin" },
		"advertise must specify":       func(c *Config) { c.Listen = "0.0.0.0:5432" },
		"must name a host":             func(c *Config) { c.Advertise = ":5432" },
		"not a number from 1":          func(c *Config) { c.Listen = "db1:postgres" },
		"socket_dir":                   func(c *Config) { c.SocketDir = "/" + strings.Repeat("s", 100) },
		"os_user must be set":          func(c *Config) { c.OSUser = "" },
		"replication_passfile":         func(c *Config) { c.ReplicationPassfile = c.DataDir + "/.pgpass" },
		"log_file":                     func(c *Config) { c.LogFile = c.DataDir + "/log/x" },
		"replication_tls.password":     func(c *Config) { c.ReplicationTLS = map[string]string{"password": "x"} },
		"settings.Port must not":       func(c *Config) { c.Settings = map[string]string{"Port": "1"} },
		"settings.a b is not":          func(c *Config) { c.Settings = map[string]string{"a b": "1"} },
		"keep_diverged":                func(c *Config) { c.Rejoin.KeepDiverged = -1 },
		"synchronous_standby_names mu": func(c *Config) { c.Settings = map[string]string{"synchronous_standby_names": ""} },
	} {
		c := Default()
		c.DataDir, c.Listen = "/data", "10.0.0.1:5432"
		change(&c)
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}
