// Package config loads and validates the agent's configuration file and supplies its defaults. It delegates
// everything engine-specific to agent/engine/registry.
package config

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// Config is the agent's configuration file. deploy/config/witness-agent.yaml explains every key.
type Config struct {
	Host     string         `yaml:"host"`
	Place    protocol.Place `yaml:"place"`
	StateDir string         `yaml:"state_dir"`
	RunDir   string         `yaml:"run_dir"`
	Witness  Witness        `yaml:"witness"`
	TLS      identity.Files `yaml:"tls"`
	Link     Listen         `yaml:"link"`
	HTTP     HTTP           `yaml:"http"`
	Log      Log            `yaml:"log"`
	Fence    Fence          `yaml:"fence"`
	Hooks    []hook.Hook    `yaml:"hooks"`
	// Sick has the limits beyond which this host is reported as sick.
	Sick hosthealth.Limits `yaml:"sick"`
	// Programs are the scripts that the witness may ask this host to run, by name.
	Programs  map[string]Program `yaml:"programs"`
	Instances []Instance         `yaml:"instances"`
	// Cluster is nil unless the host is a node of a corosync cluster.
	Cluster *Cluster `yaml:"cluster,omitempty"`

	// Insecure disables TLS, so anyone who can reach a port can impersonate any peer. Only the command line sets it.
	Insecure bool `yaml:"-"`
	// File is the path that the configuration was loaded from, if any.
	File string `yaml:"-"`
}

// Program is a fixed command that an operator can run on this host by name. The operator cannot change its arguments.
type Program struct {
	Command []string      `yaml:"command"` // the program, by its absolute path, and its arguments; no shell
	Timeout time.Duration `yaml:"timeout"` // after which it and all its children are killed; 0: one hour
}

// Witness lists the addresses of the witness nodes.
type Witness struct {
	Endpoints []string `yaml:"endpoints"`
}

// Listen is where the agent listens for its partners, and where they reach it.
type Listen struct {
	Listen    string `yaml:"listen"`
	Advertise string `yaml:"advertise"`
}

// HTTP configures the endpoint for load balancers and Prometheus. An empty address disables it.
type HTTP struct {
	Listen string `yaml:"listen"`
}

// Log configures the agent's log.
type Log struct {
	Level  string `yaml:"level"`
	Format string `yaml:"format"`
}

// Default returns the default configuration.
func Default() Config {
	return Config{
		StateDir: defaultStateDir,
		RunDir:   defaultRunDir,
		TLS: identity.Files{
			Cert: filepath.Join(defaultTLSDir, "tls.crt"), Key: filepath.Join(defaultTLSDir, "tls.key"),
			CA: filepath.Join(defaultTLSDir, "ca.crt"),
		},
		Link:  Listen{Listen: ":7412"},
		HTTP:  HTTP{Listen: "127.0.0.1:7413"},
		Log:   Log{Level: "info", Format: "text"},
		Fence: Fence{Level: FenceAuto, Table: "witness_agent", MirrorReads: true},
		Sick:  hosthealth.DefaultLimits(),
	}
}

// Load reads and checks a configuration file. An unknown key is an error that names it.
func Load(path string) (Config, error) {
	raw, err := configfile.Read(path)
	if err != nil {
		return Config{}, fmt.Errorf("read configuration: %w", err)
	}
	c, err := Parse(raw)
	if err != nil {
		return Config{}, fmt.Errorf("configuration %s: %w", path, err)
	}
	c.File = path
	return c, nil
}

// Parse decodes strictly on top of the defaults and validates the result. It tolerates the encodings and line endings
// of common editors, and ignores the case of enum values.
func Parse(raw []byte) (Config, error) {
	c := Default()
	err := configfile.DecodeYAML(raw, &c)
	if err != nil && !errors.Is(err, io.EOF) {
		return Config{}, err
	}
	c.normalizeEnums()
	for n, endpoint := range c.Witness.Endpoints {
		c.Witness.Endpoints[n] = withDefaultPort(endpoint)
	}
	if c.Link.Advertise == "" {
		c.Link.Advertise = c.Link.Listen
	}
	if bad := c.Validate(); len(bad) > 0 {
		return Config{}, configfile.JoinProblems(bad)
	}
	return c, nil
}

// Print renders the effective configuration, without the sections of unused engines.
func (c Config) Print() (string, error) {
	text, err := configfile.EncodeYAML(c)
	if err != nil {
		return "", fmt.Errorf("print configuration: %w", err)
	}
	return text, nil
}

// Validate returns one message per problem, or nil.
func (c Config) Validate() []string {
	var bad []string
	check := func(ok bool, format string, args ...any) {
		if !ok {
			bad = append(bad, fmt.Sprintf(format, args...))
		}
	}
	check(c.Host != "", "host must be set to this host's name in pairs")
	if err := protocol.CheckPlace(c.Place.Texts()); err != nil {
		bad = append(bad, err.Error())
	}
	check(filepath.IsAbs(c.StateDir), "state_dir (%q) must be an absolute path", c.StateDir)
	check(filepath.IsAbs(c.RunDir), "run_dir (%q) must be an absolute path", c.RunDir)
	check(len(c.Witness.Endpoints) > 0, "witness.endpoints must list the witness nodes (host:port each)")
	for _, e := range c.Witness.Endpoints {
		check(isHostPort(e), "witness.endpoints: %q must be host:port", e)
	}
	for key, file := range map[string]string{"cert": c.TLS.Cert, "key": c.TLS.Key, "ca": c.TLS.CA} {
		check(file != "", "tls.%s must name a file", key)
	}
	check(isHostPort(c.Link.Advertise) || c.ClusterOnly(), "link.advertise (%q) must be a host:port that the partner "+
		"can reach; it is required if link.listen has no host", c.Link.Advertise)
	check(slices.Contains(logLevels(), c.Log.Level),
		"log.level (%q) must be debug, info, warn or error", c.Log.Level)
	check(slices.Contains(logFormats(), c.Log.Format), "log.format (%q) must be text or json", c.Log.Format)
	c.Fence.validate(check)
	validateSick(c.Sick, check)
	for i, h := range c.Hooks {
		validateHook(h, i, check)
	}
	for name, p := range c.Programs {
		err := protocol.CheckName("the name of a program", name)
		check(err == nil, "programs: %v", err)
		check(len(p.Command) > 0 && filepath.IsAbs(p.Command[0]) && p.Timeout >= 0,
			"programs.%s.command must name a program by its absolute path, and timeout must not be negative", name)
	}
	if c.Cluster != nil {
		c.Cluster.validate(check)
	}
	check(len(c.Instances) > 0 || c.Cluster != nil, "instances must name at least one database instance")
	seen := map[string]bool{}
	addresses := map[netip.Addr]string{}
	for i, in := range c.Instances {
		check(in.Name != "", "instances[%d].name must be set", i)
		// The name is used in file names.
		check(in.Name == "" || (filepath.Base(in.Name) == in.Name && !strings.HasPrefix(in.Name, ".")),
			"instances[%d].name (%q) must not contain a slash or begin with a dot", i, in.Name)
		check(!seen[in.Name], "instances: name %q is used twice", in.Name)
		seen[in.Name] = true
		conflict := in.checkConflicts(c.Instances[:i])
		check(conflict == nil, "instances[%d] (%s): %v", i, in.Name, conflict)
		in.Gate.validate(fmt.Sprintf("instances[%d] (%s): gate", i, in.Name), check)
		c.validateVIP(in, fmt.Sprintf("instances[%d] (%s): vip", i, in.Name), addresses, check)
		if err := in.validate(); err != nil {
			text := strings.ReplaceAll(err.Error(), "\n", "; ")
			bad = append(bad, fmt.Sprintf("instances[%d] (%s): %s", i, in.Name, text))
		}
	}
	return bad
}

func validateSick(l hosthealth.Limits, check checker) {
	const minDiskTimeout = 5 * time.Second // Healthy disks pause for a few seconds.
	check(l.DiskMinIOPS >= 0, "sick.disk_min_iops (%v) must not be negative", l.DiskMinIOPS)
	check(l.DiskMinMBPerSecond >= 0, "sick.disk_min_mb_per_second (%v) must not be negative", l.DiskMinMBPerSecond)
	check(l.DiskTimeout == 0 || l.DiskTimeout >= minDiskTimeout, "sick.disk_timeout (%v) must be at least %v",
		l.DiskTimeout, minDiskTimeout)
	check(l.MinCPUPercent >= 0, "sick.min_cpu_percent (%v) must not be negative", l.MinCPUPercent)
}

// CheckCertificateHost fails if the certificate belongs to another host, in which case the witness would reject
// every heartbeat.
func (c Config) CheckCertificateHost(k *identity.Keeper) error {
	if name := k.Self().Name; name != c.Host {
		return fmt.Errorf("the certificate %s belongs to host %s, but the configuration has host: %s",
			c.TLS.Cert, name, c.Host)
	}
	return nil
}

func isHostPort(s string) bool {
	host, port, err := net.SplitHostPort(s)
	return err == nil && host != "" && port != ""
}

// withDefaultPort adds the default API port to a witness endpoint that is only a host name or an IP address.
// Anything else is returned unchanged, for Validate to check.
func withDefaultPort(endpoint string) string {
	const port = "7401"
	if ip, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(endpoint, "["), "]")); err == nil {
		return net.JoinHostPort(ip.String(), port)
	}
	// Digits alone are a port without a host.
	if strings.Trim(endpoint, "0123456789") == "" || strings.ContainsAny(endpoint, ":/,; []") {
		return endpoint
	}
	return net.JoinHostPort(endpoint, port)
}
