package config

import (
	"net/netip"
	"path/filepath"
	"runtime"
)

// Cluster makes the agent the quorum device server of the corosync node on this host.
type Cluster struct {
	Listen       string `yaml:"listen"` // where corosync-qdevice connects
	CorosyncConf string `yaml:"corosync_conf"`
}

// DefaultCluster returns the section's defaults. The port is below 1024, so that no other user can listen there and
// hand out votes while the agent is stopped.
func DefaultCluster() Cluster {
	return Cluster{Listen: "127.0.0.1:543", CorosyncConf: "/etc/corosync/corosync.conf"}
}

// UnmarshalYAML fills in the defaults before the file's own values.
func (c *Cluster) UnmarshalYAML(decode func(any) error) error {
	type plain Cluster
	*c = DefaultCluster()
	return decode((*plain)(c))
}

// ClusterOnly reports whether the agent serves a cluster and no database. It then has no partner link and no fence.
func (c Config) ClusterOnly() bool { return c.Cluster != nil && len(c.Instances) == 0 }

func (c *Cluster) validate(check func(ok bool, format string, args ...any)) {
	if runtime.GOOS != "linux" {
		check(false, "cluster: the witness can be the quorum device only of corosync on Linux; remove this section")
		return
	}
	address, err := netip.ParseAddrPort(c.Listen)
	check(err == nil && address.Addr().IsLoopback() && address.Port() != 0,
		"cluster.listen (%q) must be a loopback address with a port, such as %s, because the connection has no TLS",
		c.Listen, DefaultCluster().Listen)
	check(filepath.IsAbs(c.CorosyncConf), "cluster.corosync_conf (%q) must be an absolute path", c.CorosyncConf)
}
