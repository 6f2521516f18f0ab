//go:build unix

package config

// Default directories.
const (
	defaultTLSDir   = "/etc/witnessd/tls"
	defaultStateDir = "/var/lib/witness-agent"
	defaultRunDir   = "/run/witness-agent" // empty after a boot
)
