package engine

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/lease"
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
	return host == "" || host == "*" || (ip != nil && ip.IsUnspecified())
}

// ParseSession reads a client's HOST:PORT as a database shows it, without brackets around an IPv6 address. ok is false
// if there is no port, as for a Unix socket.
func ParseSession(client string) (s lease.Session, ok bool) {
	host, digits, _ := strings.CutLast(client, ":")
	port, err := strconv.ParseUint(digits, 10, 16)
	address, _ := netip.ParseAddr(host) // zero for a host name
	return lease.Session{Addr: address.Unmap().WithZone(""), Port: uint16(port)}, err == nil
}
