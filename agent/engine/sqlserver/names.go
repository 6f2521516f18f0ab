package sqlserver

import (
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
)

// sameName compares names of databases as SQL Server does by default, without regard to case.
func sameName(a string) func(string) bool {
	return func(b string) bool { return strings.EqualFold(a, b) }
}

// DialAddress returns the host:port behind the address of an endpoint (TCP://host:port).
func DialAddress(endpoint string) (string, error) {
	const scheme = "TCP://"
	if len(endpoint) < len(scheme) || !strings.EqualFold(endpoint[:len(scheme)], scheme) {
		return "", fmt.Errorf("%q is not an endpoint's address, TCP://host:port", endpoint)
	}
	address := endpoint[len(scheme):]
	if err := engine.CheckAddress(address); err != nil {
		return "", fmt.Errorf("%q is not an endpoint's address, TCP://host:port: %w", endpoint, err)
	}
	return address, nil
}
