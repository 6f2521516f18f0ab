package config

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/hook"
)

// Fence configures how clients are cut off when the write lease expires.
type Fence struct {
	// Level is the strongest level to use: auto, kernel, gate or watchdog. With kernel, the agent refuses to start
	// without kernel support. With auto, it uses and reports the strongest level that works.
	Level string `yaml:"level"`
	// Table is the nftables table of this agent.
	Table string `yaml:"table"`
	// MirrorReads lets clients read from a mirror through the kernel fence.
	MirrorReads bool `yaml:"mirror_reads"`
	// WithholdAnswers has no effect, and false is refused. Every file that setup wrote up to 0.5.0 has the key.
	WithholdAnswers *bool `yaml:"withhold_answers,omitempty"`
	// WatchdogDevice restarts the host when the agent hangs (/dev/watchdog); empty: none.
	WatchdogDevice string `yaml:"watchdog_device"`
}

// Values of Fence.Level.
const (
	FenceAuto     = "auto"
	FenceKernel   = "kernel"
	FenceGate     = "gate"
	FenceWatchdog = "watchdog"
)

// formerFenceLevel is what the container of release 0.5.0 writes to run without the kernel fence. It loads as
// FenceWatchdog.
const formerFenceLevel = "engine"

// checker records a validation message if ok is false.
type checker func(ok bool, format string, args ...any)

func (f Fence) validate(check checker) {
	check(slices.Contains(fenceLevels(), f.Level), "fence.level (%q) must be one of %s", f.Level,
		strings.Join(fenceLevels(), ", "))
	check(f.WithholdAnswers == nil || *f.WithholdAnswers,
		"fence.withhold_answers can no longer be turned off, because a failover would lose canceled commits: delete the key")
	check(plainTableName(f.Table), "fence.table (%q) must be 1 to 32 letters, digits and underscores, a letter first",
		f.Table)
	check(f.WatchdogDevice == "" || filepath.IsAbs(f.WatchdogDevice),
		"fence.watchdog_device (%q) must be an absolute path", f.WatchdogDevice)
}

func plainTableName(s string) bool {
	plain := func(r rune) bool {
		return r == '_' || ('0' <= r && r <= '9') || ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
	}
	return s != "" && len(s) <= 32 && !strings.ContainsFunc(s, func(r rune) bool { return !plain(r) }) &&
		(s[0] < '0' || s[0] > '9')
}

// Gate configures an instance's built-in TCP proxy, which always routes clients to the primary.
type Gate struct {
	// Listen is where clients connect (host:port); empty: no gate.
	Listen string `yaml:"listen"`
	// Advertise is where the partner's gate reaches this one; empty: as Listen.
	Advertise string `yaml:"advertise"`
	// Allow lists the networks and addresses that may connect; empty: all.
	Allow []string `yaml:"allow"`
	// MaxConnections bounds the clients of this gate, waiting ones included.
	MaxConnections int `yaml:"max_connections"`
	// Wait is how long a new connection waits for a primary.
	Wait time.Duration `yaml:"wait"`
	// ProxyProtocol sends the client's address to the database (PROXY protocol, version 2).
	ProxyProtocol bool `yaml:"proxy_protocol"`
	// Exclusive declares that clients can reach the database only through gates. Only then does the gate count as
	// a fence.
	Exclusive bool `yaml:"exclusive"`
}

// DefaultGate returns the default gate settings, in which the gate is disabled.
func DefaultGate() Gate {
	return Gate{MaxConnections: 5000, Wait: 15 * time.Second}
}

func (g Gate) validate(where string, check checker) {
	if g.Listen == "" {
		check(!g.Exclusive, "%s.exclusive needs gate.listen", where)
		return
	}
	check(isListenAddress(g.Listen), "%s.listen (%q) must be host:port", where, g.Listen)
	check(isHostPort(g.Reachable()), "%s.advertise (%q) must be a host:port that the partner can reach; it is required "+
		"if listen has no host", where, g.Reachable())
	for _, a := range g.Allow {
		_, err := parseNetwork(a)
		check(err == nil, "%s.allow: %q must be an address or a network such as 10.0.0.0/8", where, a)
	}
	check(g.MaxConnections > 0, "%s.max_connections (%d) must be at least 1", where, g.MaxConnections)
	check(g.Wait >= 0 && g.Wait <= 10*time.Minute, "%s.wait (%v) must be 0 to 10m", where, g.Wait)
}

// Reachable returns the address that the partner's gate connects to.
func (g Gate) Reachable() string {
	if g.Advertise != "" {
		return g.Advertise
	}
	return g.Listen
}

// Networks returns the parsed Allow list, which must have been validated.
func (g Gate) Networks() []netip.Prefix {
	var list []netip.Prefix
	for _, a := range g.Allow {
		if n, err := parseNetwork(a); err == nil {
			list = append(list, n)
		}
	}
	return list
}

// parseNetwork parses a CIDR prefix, or a single address as a host prefix.
func parseNetwork(s string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(s); err == nil {
		return netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen()), nil
	}
	p, err := netip.ParsePrefix(s)
	return p.Masked(), err
}

func validateHook(h hook.Hook, i int, check checker) {
	where := fmt.Sprintf("hooks[%d]", i)
	for _, on := range h.On {
		check(slices.Contains([]hook.Name{hook.Primary, hook.Mirror, hook.Replica, hook.Fenced, hook.Releasing}, on),
			"%s.on: %q must be primary, mirror, replica, fenced or releasing", where, on)
	}
	check(len(h.Command) > 0 && filepath.IsAbs(h.Command[0]), "%s.command must begin with an absolute path", where)
	check(h.Timeout >= 0 && h.Timeout <= time.Hour, "%s.timeout (%v) must be 0 to 1h", where, h.Timeout)
}

func isListenAddress(s string) bool {
	return isHostPort(s) || (strings.HasPrefix(s, ":") && isHostPort("any"+s))
}
