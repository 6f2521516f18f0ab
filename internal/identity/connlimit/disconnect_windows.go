package connlimit

import "net"

// hasDisconnected cannot detect a disconnect on Windows.
func hasDisconnected(net.Conn) bool { return false }
