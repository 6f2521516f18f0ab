package conf

import (
	"strings"
	"testing"
)

func TestConfig(t *testing.T) {
	good := Default()
	good.DataDir, good.Listen = "/var/lib/mysql", "db1:3306"
	if err := good.Validate(); err != nil {
		t.Errorf("the default with data_dir and listen: %v", err)
	}
	for want, change := range map[string]func(*Config){
		"data_dir":                    func(c *Config) { c.DataDir = "mysql" },
		"must not be inside data_dir": func(c *Config) { c.PasswordFile = "/var/lib/mysql/password" },
		"socket":                      func(c *Config) { c.Socket = "/" + strings.Repeat("x", 110) },
		"listen":                      func(c *Config) { c.Listen = "db1" },
		"advertise must specify":      func(c *Config) { c.Listen = "0.0.0.0:3306" },
		"must name a host":            func(c *Config) { c.Advertise = ":3306" },
		"user must be set":            func(c *Config) { c.User = "" },
		"account of the agent":        func(c *Config) { c.ReplicationUser = "root" },
		"mirror_sync":                 func(c *Config) { c.MirrorSync = "fast" },
		"cert and key":                func(c *Config) { c.ReplicationTLS = TLS{CA: "/ca", Cert: "/cert"} },
		"replication_tls.ca":          func(c *Config) { c.ReplicationTLS = TLS{Cert: "/cert", Key: "/key"} },
		"keep_diverged":               func(c *Config) { c.Rejoin.KeepDiverged = -1 },
		"clone_rate":                  func(c *Config) { c.Rejoin.CloneRate = "fast" },
		"settings.read-only must":     func(c *Config) { c.Settings = map[string]string{"read-only": "0"} },
		"settings.a b is not":         func(c *Config) { c.Settings = map[string]string{"a b": "0"} },
		"settings.Server_ID must":     func(c *Config) { c.Settings = map[string]string{"Server_ID": "1"} },
		"settings.sync_binlog must":   func(c *Config) { c.Settings = map[string]string{"sync_binlog": "0"} },
	} {
		bad := good
		change(&bad)
		if err := bad.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

func TestRate(t *testing.T) {
	for text, want := range map[string]int64{"": 0, "800k": 800_000, "100M": 100_000_000, "1G": 1_000_000_000} {
		if got, err := ParseRate(text); got != want || err != nil {
			t.Errorf("%q: %d, %v", text, got, err)
		}
	}
	for _, text := range []string{"0", "-1M", "1.5M", "M", "1 M", "100"} {
		if got, err := ParseRate(text); err == nil {
			t.Errorf("%q: %d", text, got)
		}
	}
}

func TestParseOptions(t *testing.T) {
	set := ParseOptions("--log-bin=/var/log/mysql/bin\n--loose-slave_parallel_threads=2\n" +
		"--skip-name-resolve\n--port=1\n--port=2\n")
	for name, want := range map[string]string{
		"log_bin": "/var/log/mysql/bin", "slave_parallel_threads": "2", "skip_name_resolve": "", "port": "2",
	} {
		if got, found := set[name]; !found || got != want {
			t.Errorf("%s: %q", name, got)
		}
	}
	left := UnlessSet([]Setting{{"log_bin", "witness-bin"}, {"relay_log", "witness-relay"}},
		map[string]string{"log_bin": "mine", "relay_log": "witness-relay"})
	if len(left) != 1 || left[0].Name != "relay_log" {
		t.Errorf("the agent's own value counts as an override: %v", left)
	}
}

func TestSchedulerEnabled(t *testing.T) {
	for options, want := range map[string]bool{
		"--event_scheduler=on\n--event_scheduler=OFF\n": true, "--event-scheduler=ON\n": true,
		"--event_scheduler=OFF\n":                        false,
		"--event_scheduler=off\n--event_scheduler=OFF\n": false, "": false,
		"--event_scheduler\n--event_scheduler=OFF\n": true,
	} {
		if got := SchedulerEnabled(options); got != want {
			t.Errorf("%q: %v", options, got)
		}
	}
}
