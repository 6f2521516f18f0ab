package certs

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/identity/authority"
)

// nodeAddresses returns the addresses for a node's next certificate: those given, or else all that the CA's directory
// records for the node. A plain renewal therefore never drops an address that clients rely on.
func (d Dir) nodeAddresses(name string, given []string) ([]string, error) {
	for _, address := range given {
		if _, err := authority.ParseAddress(address); err != nil {
			return nil, &cmdline.UsageError{Text: err.Error(),
				Remedy: "give the DNS name or IP address that clients use, such as witness1.example.org or 10.0.0.1"}
		}
	}
	if len(given) > 0 {
		return given, nil
	}
	addresses, err := d.configuredAddresses(name)
	if err != nil {
		return nil, &cmdline.UsageError{Text: err.Error(),
			Remedy: "fix that file, or name the node's addresses with --address"}
	}
	former, err := readCert(d.Path(filepath.Join("nodes", name, CertFile)))
	if errors.Is(err, fs.ErrNotExist) {
		return addresses, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the addresses of the former certificate: %w", err)
	}
	return append(authority.Addresses(former), addresses...), nil
}

// configuredAddresses returns the advertised addresses in the configuration that witness init wrote for a node, if
// there is one. This is how a certificate of an older release, which has no addresses, gets them when it is renewed.
// The file is searched, not decoded: only the node knows all of its keys.
func (d Dir) configuredAddresses(name string) ([]string, error) {
	raw, err := configfile.Read(filepath.Join(d.NodeDir(name), NodeConfigFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the node's addresses from its configuration: %w", err)
	}
	advertise := regexp.MustCompile(`(?m)^[^#\n]*\badvertise: +["']?([^\s"',}#]+)`)
	var addresses []string
	for _, match := range advertise.FindAllSubmatch(raw, -1) {
		addresses = append(addresses, string(match[1]))
	}
	return addresses, nil
}

// NodeDir returns the directory that witness init writes for a node, to be copied to /etc there.
func (d Dir) NodeDir(name string) string {
	return d.Path(filepath.Join("etc", name, "witnessd"))
}
