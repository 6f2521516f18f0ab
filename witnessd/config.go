package witnessd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/webhook"
)

// Config is the configuration file of a node. deploy/config/witnessd.yaml explains every key.
type Config struct {
	Node      string          `yaml:"node"`
	DataDir   string          `yaml:"data_dir"`
	Place     protocol.Place  `yaml:"place"`
	Nodes     []NodeConfig    `yaml:"nodes"`
	Raft      Raft            `yaml:"raft"`
	API       Listen          `yaml:"api"`
	HTTP      HTTP            `yaml:"http"`
	TLS       identity.Files  `yaml:"tls"`
	Authority AuthorityConfig `yaml:"authority"`
	Fencing   Fencing         `yaml:"fencing"`
	Backup    BackupConfig    `yaml:"backup"`
	// Webhooks must be the same on every node, because the current leader calls them.
	Webhooks []Webhook `yaml:"webhooks"`
	Log      Log       `yaml:"log"`
	// FormerJoin is a key that files of release 0.5.0 have. Omitting nodes now says the same as join: true did.
	FormerJoin *bool `yaml:"join,omitempty"`

	// Insecure disables TLS, so anyone who reaches a port can impersonate any peer. Only the command line can set
	// it.
	Insecure bool `yaml:"-"`
	// File is the path that the configuration was loaded from, if any.
	File string `yaml:"-"`
}

// hasJoinKey reports whether the file has join: true. Ignoring that would let the node found a witness.
func (c Config) hasJoinKey() bool { return c.FormerJoin != nil && *c.FormerJoin }

// NodeConfig describes one of the initial nodes.
type NodeConfig struct {
	ID   string `yaml:"id"`
	Raft string `yaml:"raft"`
	API  string `yaml:"api"`
}

// Listen holds a service's listen address and the address that it advertises to others.
type Listen struct {
	Listen    string `yaml:"listen"`
	Advertise string `yaml:"advertise"`
}

// Raft configures the connections between nodes.
type Raft struct {
	Listen    string `yaml:"listen"`
	Advertise string `yaml:"advertise"`
	Profile   string `yaml:"profile"`
}

// HTTP configures the listener for metrics and health checks. An empty address disables it.
type HTTP struct {
	Listen string `yaml:"listen"`
	// Console also serves a read-only version of witnessctl console.
	Console bool `yaml:"console"`
}

// Fencing is the command that cuts a host off its clients (rule R14).
type Fencing struct {
	Command []string      `yaml:"command"`
	Timeout time.Duration `yaml:"timeout"`
}

// Webhook configures an HTTP receiver of events; see package webhook.
type Webhook struct {
	Name       string        `yaml:"name"`
	URL        string        `yaml:"url"`
	SecretFile string        `yaml:"secret_file"`
	Events     []string      `yaml:"events"`
	Pairs      []string      `yaml:"pairs"`
	Timeout    time.Duration `yaml:"timeout"`
}

// Log configures logging.
type Log struct {
	Level  string `yaml:"level"`
	Format string `yaml:"format"`
}

// DefaultConfig returns the defaults for keys that the file omits.
func DefaultConfig() Config {
	return Config{
		DataDir:   "/var/lib/witnessd",
		Raft:      Raft{Listen: ":7400", Profile: "local"},
		API:       Listen{Listen: ":7401"},
		HTTP:      HTTP{Listen: "127.0.0.1:7402"},
		TLS:       defaultTLS(),
		Authority: AuthorityConfig{Days: 30},
		Fencing:   Fencing{Timeout: 30 * time.Second},
		Backup:    BackupConfig{Interval: time.Hour, Keep: 24},
		Log:       Log{Level: "info", Format: "text"},
	}
}

// LoadConfig reads and checks a configuration file.
func LoadConfig(path string) (Config, error) {
	raw, err := configfile.Read(path)
	if err != nil {
		return Config{}, fmt.Errorf("read configuration: %w", err)
	}
	c, err := ParseConfig(raw)
	if err != nil {
		return Config{}, fmt.Errorf("configuration %s: %w", path, err)
	}
	c.File = path
	return c, nil
}

// ParseConfig decodes a configuration on top of the defaults and validates it. An unknown key is an error that
// includes its position. Text encoding, line endings and the case of enum values do not matter.
func ParseConfig(raw []byte) (Config, error) {
	c := DefaultConfig()
	err := configfile.DecodeYAML(raw, &c)
	if err != nil && !errors.Is(err, io.EOF) {
		return Config{}, err
	}
	c.normalizeEnums()
	c.fillAdvertise()
	c.completeWebhooks()
	if len(c.Place) == 0 {
		c.Place = nil // an empty map and none mean the same
	}
	if bad := c.Validate(); len(bad) > 0 {
		return Config{}, configfile.JoinProblems(bad)
	}
	return c, nil
}

// Allowed values of log.level and log.format.
func logLevels() []string  { return []string{"debug", "info", "warn", "error"} }
func logFormats() []string { return []string{"text", "json"} }

// normalizeEnums converts enum values to their canonical case: INFO becomes info.
func (c *Config) normalizeEnums() {
	c.Log.Level = configfile.MatchWord(c.Log.Level, logLevels()...)
	c.Log.Format = configfile.MatchWord(c.Log.Format, logFormats()...)
	c.Raft.Profile = configfile.MatchWord(c.Raft.Profile, slices.Collect(maps.Keys(raftProfiles()))...)
	var kinds []string
	for _, kind := range ledger.FactKinds() {
		kinds = append(kinds, string(kind))
	}
	for _, h := range c.Webhooks {
		for n, kind := range h.Events {
			h.Events[n] = configfile.MatchWord(kind, kinds...)
		}
	}
}

// fillAdvertise fills in omitted advertise addresses from the node list.
func (c *Config) fillAdvertise() {
	i := slices.IndexFunc(c.Nodes, func(n NodeConfig) bool { return n.ID == c.Node })
	if i >= 0 && c.Raft.Advertise == "" {
		c.Raft.Advertise = c.Nodes[i].Raft
	}
	if i >= 0 && c.API.Advertise == "" {
		c.API.Advertise = c.Nodes[i].API
	}
}

// completeWebhooks applies the webhook defaults and turns empty lists into nil.
func (c *Config) completeWebhooks() {
	if len(c.Webhooks) == 0 {
		c.Webhooks = nil
	}
	for i := range c.Webhooks {
		h := &c.Webhooks[i]
		h.Timeout = cmp.Or(h.Timeout, webhook.DefaultTimeout)
		if len(h.Events) == 0 {
			h.Events = nil
		}
		if len(h.Pairs) == 0 {
			h.Pairs = nil
		}
	}
}

// Print renders the effective configuration.
func (c Config) Print() (string, error) {
	text, err := configfile.EncodeYAML(c)
	if err != nil {
		return "", fmt.Errorf("print configuration: %w", err)
	}
	return text, nil
}

// Validate returns one message for each problem in the configuration.
func (c Config) Validate() []string {
	var bad []string
	check := func(ok bool, format string, args ...any) {
		if !ok {
			bad = append(bad, fmt.Sprintf(format, args...))
		}
	}
	check(isNodeName(c.Node), "node (%q) must be a name of up to 63 ASCII letters, digits, '-', '_' and '.'", c.Node)
	check(c.DataDir != "", "data_dir must name a directory")
	if err := protocol.CheckPlace(c.Place.Texts()); err != nil {
		bad = append(bad, err.Error())
	}
	check(isListenAddress(c.Raft.Listen), "raft.listen (%q) must be host:port or :port", c.Raft.Listen)
	check(isDialAddress(c.Raft.Advertise), "raft.advertise (%q) must be host:port as the other nodes dial it",
		c.Raft.Advertise)
	_, known := raftProfiles()[c.Raft.Profile]
	check(known, "raft.profile (%q) must be local or wide", c.Raft.Profile)
	check(isListenAddress(c.API.Listen), "api.listen (%q) must be host:port or :port", c.API.Listen)
	check(isDialAddress(c.API.Advertise), "api.advertise (%q) must be host:port as agents and the other nodes dial it",
		c.API.Advertise)
	for key, file := range map[string]string{"cert": c.TLS.Cert, "key": c.TLS.Key, "ca": c.TLS.CA} {
		check(file != "", "tls.%s must name a file", key)
	}
	check((c.Authority.Cert == "") == (c.Authority.Key == ""), "authority.cert and authority.key must be set together")
	check(c.Authority.Days > 0, "authority.days (%d) must be above zero", c.Authority.Days)
	check(c.HTTP.Listen == "" || isListenAddress(c.HTTP.Listen),
		"http.listen (%q) must be host:port, :port or empty", c.HTTP.Listen)
	check(!c.HTTP.Console || c.HTTP.Listen != "", "http.console needs http.listen")
	check(c.Fencing.Timeout >= time.Second && c.Fencing.Timeout <= time.Minute,
		"fencing.timeout (%v) must be between 1s and 1m, the time that a forced failover waits", c.Fencing.Timeout)
	check(len(c.Fencing.Command) == 0 || c.Fencing.Command[0] != "", "fencing.command must begin with a program")
	check(c.Backup.Interval == 0 || c.Backup.Interval >= time.Second,
		"backup.interval (%v) must be 1s or more, or 0 to turn backups off", c.Backup.Interval)
	check(c.Backup.Interval == 0 || c.Backup.Keep > 0, "backup.keep (%d) must be at least 1", c.Backup.Keep)
	check(slices.Contains(logLevels(), c.Log.Level),
		"log.level (%q) must be debug, info, warn or error", c.Log.Level)
	check(slices.Contains(logFormats(), c.Log.Format), "log.format (%q) must be text or json", c.Log.Format)
	return append(append(bad, c.validateNodes()...), c.validateWebhooks()...)
}

func (c Config) validateWebhooks() []string {
	var bad []string
	seen := map[string]bool{}
	for _, h := range c.Webhooks {
		bad = append(bad, webhook.Hook(h).Validate()...)
		if seen[h.Name] {
			bad = append(bad, fmt.Sprintf("webhooks: name %s is given twice", h.Name))
		}
		seen[h.Name] = true
	}
	return bad
}

func (c Config) validateNodes() []string {
	var bad []string
	check := func(ok bool, format string, args ...any) {
		if !ok {
			bad = append(bad, fmt.Sprintf(format, args...))
		}
	}
	seen := map[string]bool{}
	for _, n := range c.Nodes {
		check(isNodeName(n.ID), "nodes: id (%q) must be a name of up to 63 ASCII letters, digits, '-', '_' and '.'", n.ID)
		check(isDialAddress(n.Raft), "nodes: raft (%q) of %s must be host:port", n.Raft, n.ID)
		check(isDialAddress(n.API), "nodes: api (%q) of %s must be host:port", n.API, n.ID)
		for _, key := range []string{"id " + n.ID, "address " + n.Raft, "address " + n.API} {
			check(!seen[key], "nodes: %s is given twice", key)
			seen[key] = true
		}
		if n.ID == c.Node {
			check(n.Raft == c.Raft.Advertise, "raft.advertise (%s) must match the entry for %s in nodes (%s)",
				c.Raft.Advertise, n.ID, n.Raft)
		}
	}
	check(len(c.Nodes) == 0 || seen["id "+c.Node] || c.hasJoinKey(),
		"nodes must list this node (%s) too; omit nodes if it is to be added to a running witness", c.Node)
	check(len(c.Nodes)%2 == 1 || len(c.Nodes) == 0,
		"nodes lists %d: use an odd number; an even number tolerates no more failures than one node fewer", len(c.Nodes))
	return bad
}

// raftProfiles returns the Raft timing profiles by name.
func raftProfiles() map[string]raftstore.Timing {
	return map[string]raftstore.Timing{"local": raftstore.DefaultTiming(), "wide": raftstore.WideTiming()}
}

func isNodeName(s string) bool {
	if s == "" || len(s) > 63 || s[0] == '.' || s[0] == '-' {
		return false
	}
	return !strings.ContainsFunc(s, func(c rune) bool {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '-', c == '_', c == '.':
			return false
		}
		return true
	})
}

func isListenAddress(address string) bool {
	_, port, err := net.SplitHostPort(address)
	return err == nil && port != ""
}

func isDialAddress(address string) bool {
	host, port, err := net.SplitHostPort(address)
	ip := net.ParseIP(host)
	return err == nil && host != "" && port != "" && port != "0" && (ip == nil || !ip.IsUnspecified())
}

// changesAtOnce returns the limit on changes in flight: a fraction of a second of CPU work. It is higher between
// distant nodes, where changes mostly wait for the network.
func changesAtOnce(profile string) int {
	changes := 128 * max(2, runtime.GOMAXPROCS(0))
	if profile == "wide" {
		return 4 * changes
	}
	return changes
}
