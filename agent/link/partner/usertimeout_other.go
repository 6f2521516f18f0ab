//go:build !linux

package partner

import "net"

// withUserTimeout does nothing: only Linux has TCP_USER_TIMEOUT.
func withUserTimeout(l net.Listener) net.Listener { return l }
