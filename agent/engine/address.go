package engine

import (
	"fmt"
	"net"
	"strconv"
)

// CheckAddress validates a configured host:port. The host may be empty.
func CheckAddress(address string) error {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("port %q is not a number from 1 to 65535", port)
	}
	return nil
}

// IsWildcardHost reports whether host is a wildcard, which a server can listen on but a client cannot dial.
func IsWildcardHost(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || host == "*" || ip != nil && ip.IsUnspecified()
}
