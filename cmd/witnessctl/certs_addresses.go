package main

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/witnessd/witnessd/internal/textfile"
	"github.com/witnessd/witnessd/proto/identity/authority"
)

const nodeCertHelp = `Issue the certificate of a node. It is valid for the node's NAME and for each --address,
so that any gRPC client can verify the node (docs/api.md). Nodes, agents and witnessctl do not check these
addresses.

Without --address, the certificate keeps the addresses of the one that it replaces, and gets those in the
configuration that witnessctl witness init wrote for the node. With --address, it has only those that you name.`

// nodeAddresses returns the addresses for a node's next certificate: those given, or else all that the CA's directory
// records for the node. A plain renewal therefore never drops an address that clients rely on.
func (c *certCommands) nodeAddresses(name string, given []string) ([]string, error) {
	for _, address := range given {
		if _, err := authority.ParseAddress(address); err != nil {
			return nil, &usageError{Text: err.Error(),
				Remedy: "give the DNS name or IP address that clients use, such as witness1.example.org or 10.0.0.1"}
		}
	}
	if len(given) > 0 {
		return given, nil
	}
	addresses, err := c.configuredAddresses(name)
	if err != nil {
		return nil, &usageError{Text: err.Error(), Remedy: "fix that file, or name the node's addresses with --address"}
	}
	former, err := readCert(c.Path(filepath.Join("nodes", name, CertFile)))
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
func (c *certCommands) configuredAddresses(name string) ([]string, error) {
	raw, err := textfile.Read(filepath.Join(c.NodeDir(name), nodeConfig))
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
func (c *certCommands) NodeDir(name string) string {
	return c.Path(filepath.Join("etc", name, "witnessd"))
}

// addressesText lists the names under which gRPC clients can verify a node.
func addressesText(addresses []string) string {
	const remedy = "--renew --address, once for each DNS name or IP address\n"
	if len(addresses) == 0 {
		return "valid for no address; for gRPC clients other than ours, repeat this with " + remedy
	}
	return "valid for " + strings.Join(addresses, ", ") + "; if gRPC clients use other addresses, repeat this with\n" +
		remedy
}
