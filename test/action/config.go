package action

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// Config is the lab and the clients of a run.
type Config struct {
	lab.Spec
	Slack   int    // the factor of all time limits
	Release string // a directory with the programs of an earlier release
	// Drawn is set if a step whose precondition fails is skipped. Otherwise the run is inconclusive.
	Drawn bool
	// ListClients returns the clients; nil: writers and readers on every host and outside.
	ListClients func(*lab.Pair) []*lab.Client

	clientTimeout    time.Duration
	mixed, nextMajor bool
}

// Configure returns the lab that the steps describe, and an error if one of them does not fit it.
func (c Config) Configure(steps []Step) (Config, error) {
	c.Namespaces, c.RunInMemory = true, true
	c.Hosts = []lab.HostSpec{{Name: "db1"}, {Name: "db2"}}
	c.Setup.Settings = map[string]string{"log_replication_commands": "on"}
	for _, s := range steps {
		if s.Setup != nil {
			s.Setup(&c, s.Arg)
		}
	}
	if !isSQL(&c) && c.ListClients == nil {
		c.ListClients = (*lab.Pair).PerHostWriters
	}
	c.RunInMemory = c.RunInMemory && c.Namespaces && !c.MachineDisks && !hasSites(&c)
	for _, s := range steps {
		if !c.fits(s.Action) {
			return c, fmt.Errorf("step %s needs %s", s.Text, c.suggestFeature(s.Action))
		}
		if err := c.checkTargets(s); err != nil {
			return c, fmt.Errorf("step %s: %w", s.Text, err)
		}
	}
	return c, nil
}

// suggestFeature names a feature with which the action would fit.
func (c Config) suggestFeature(a Action) string {
	c.Setup.Settings = map[string]string{} // the caller's must not change
	for _, feature := range features() {
		with := c
		if feature.Setup(&with, ""); with.fits(a) {
			return feature.Name
		}
	}
	return "another engine or other features"
}

func (c *Config) fits(a Action) bool {
	return (a.Fits == nil || a.Fits(c)) && (a.Kind != State || isPostgres(c)) && (a.Kind != Damage || isSQL(c))
}

func isSQL(c *Config) bool           { return isPostgres(c) || c.Engine == "mariadb" }
func isPostgres(c *Config) bool      { return c.Engine == "postgres" }
func hasSites(c *Config) bool        { return c.NodeSites != nil }
func hasReplicas(c *Config) bool     { return len(c.Hosts) > 2 }
func hasMachineDisks(c *Config) bool { return c.MachineDisks }

func features() []Action {
	with := func(name string, set func(*Config)) Action {
		return Action{Name: name, Setup: func(c *Config, _ string) { set(c) }}
	}
	policy := func(flag string) Action {
		return Action{Name: "+" + flag, Setup: func(c *Config, arg string) {
			c.Policy = append(c.Policy, strings.TrimSuffix("--"+flag+"="+arg, "="))
		}}
	}
	return []Action{
		with("+loopback", func(c *Config) { c.Namespaces = false }),
		with("+power", func(c *Config) { c.MachineDisks = true }), // a power cut drops what was not synced
		with("+clocks", func(c *Config) { c.Clocks = true }),
		with("+surroundings", func(c *Config) { c.Surroundings = true }),
		with("+lines", func(c *Config) { c.Lines = true }),
		with("+wide", func(c *Config) { c.RaftProfile = "wide" }),
		with("+near", func(c *Config) { c.Lines = false }), // no delay between the sites
		with("+small-disks", func(c *Config) {
			if c.DiskMB = 400; isPostgres(c) {
				c.WalMB = 1500 // more than PostgreSQL retains
			}
		}),
		with("+one-disk", func(c *Config) { c.DiskMB = 1500 }), // for the data and the WAL
		with("+hardware", addHardware),
		with("+state-on-disk", func(c *Config) { c.StateOnDisk = true }),
		with("+gates", func(c *Config) { c.Gates = true }),
		with("+vip", func(c *Config) { c.Address = true }),
		with("+pgbouncer", func(c *Config) { c.Address, c.Bouncer = true, true }),
		with("+watchdog", func(c *Config) { c.Packaged = true }),
		with("+no-watchdog", func(c *Config) { c.Packaged = false }),
		with("+spare", func(c *Config) { c.Hosts = append(c.Hosts, lab.HostSpec{Name: "db3", Spare: true}) }),
		with("+replica", func(c *Config) { c.Hosts = append(c.Hosts, lab.HostSpec{Name: "db4"}) }),
		{Name: "+sites", Setup: func(c *Config, arg string) { // the argument is spare, spare-disk or nothing
			s := lab.Layout{LocalSpare: arg != "", SpareDisk: arg == "spare-disk"}.Spec(c.Options)
			c.Options, c.Hosts, c.Packaged, c.RoundTrip, c.Setup.SmallSegments = s.Options, s.Hosts, true, s.RoundTrip, true
		}},
		with("+small-wal", func(c *Config) { c.Setup.SmallSegments = true }),
		with("+debian", func(c *Config) { c.Setup.Outside = isPostgres(c) }),
		with("+slow-archive", func(c *Config) { c.Setup.Archive, c.Setup.ArchiveTakes = true, time.Second }),
		with("+sync-memory", func(c *Config) { c.Setup.MirrorSync = "memory" }),
		with("+small-relay", func(c *Config) { // transactions span MariaDB's relay logs
			lines := []string{"[mariadbd]", "max_relay_log_size=4096"}
			c.Setup.Lines = [2][]string{lines, lines}
		}),
		with("+light", func(c *Config) { c.ListClients = listLightClients }),
		with("+timeouts", func(c *Config) { c.clientTimeout = time.Second }),
		with("+mixed", func(c *Config) { c.mixed = true }), // it begins with Config.Release, if there is one
		with("+next-major", func(c *Config) { c.nextMajor = isPostgres(c) }),
		{Name: "+version", Setup: func(c *Config, arg string) { c.Version = arg }},
		{Name: "+setting", Setup: func(c *Config, arg string) {
			name, value, _ := strings.Cut(arg, "=")
			c.Setup.Settings[name] = value
		}},
		policy("profile"), policy("strict"), policy("spare-after"), policy("site-failover"), policy("leave-sick"),
	}
}

// The versions of a major upgrade.
const oldMajor, newMajor = "15", "17"

// locatePrograms completes the specification with what depends on this machine. It creates links in dir.
func (c *Config) locatePrograms(dir string) error {
	if c.Clocks && c.Drawn && c.Programs != "" {
		c.Clocks = false // only a special build can step its clock
	} else if c.Clocks {
		c.Programs = ""
	}
	if c.mixed && c.Release != "" {
		c.Releases = map[string]string{"w1": c.Release, "w2": c.Release, "w3": c.Release}
		for _, h := range c.Hosts {
			c.Releases[h.Name] = c.Release
		}
	}
	if !c.nextMajor {
		return nil
	}
	c.Setup.BinDir = filepath.Join(dir, "bin-"+oldMajor)
	errs := []error{os.Chmod(dir, 0o755)}
	for _, major := range []string{oldMajor, newMajor} {
		bin, err := postgrestest.BinariesOf(major)
		errs = append(errs, err, os.Symlink(bin, filepath.Join(dir, "bin-"+major)))
	}
	return errors.Join(errs...)
}

// listAllClients returns writers and readers of every host: outside, on it, and on the next one.
func (c *Config) listAllClients(p *lab.Pair) (list []*lab.Client) {
	hosts := p.AllHosts()
	for i, h := range hosts {
		for n, on := range []*lab.Host{nil, nil, h, hosts[(i+1)%len(hosts)]} {
			list = append(list, NewClient(on, h, lab.Work(n%2)))
		}
		if c.Gates {
			list = append(list, &lab.Client{To: []string{h.Gate}, Name: lab.GateOf(h)})
		}
	}
	if c.Address {
		all := p.VIPClients()
		list = append(list, all[slices.IndexFunc(all, func(c *lab.Client) bool { return c.Name == lab.ByAddress })])
	}
	for _, one := range list {
		if one.Interval, one.Timeout = 30*time.Millisecond, c.clientTimeout; one.Work == lab.Reads {
			one.Interval = 80 * time.Millisecond
		}
	}
	return list
}

// listLightClients returns one slow writer for each host.
func listLightClients(p *lab.Pair) []*lab.Client {
	list := p.PerHostWriters()
	for _, one := range list {
		one.Interval = 40 * time.Millisecond
	}
	return list
}

// NewClient returns a program on one host, or outside if that is nil, that uses the database of a host.
func NewClient(on, to *lab.Host, work lab.Work) *lab.Client {
	return &lab.Client{Place: lab.Place{On: on}, Work: work, To: []string{to.Database}, Name: to.Name}
}
