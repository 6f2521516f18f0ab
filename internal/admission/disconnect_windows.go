package admission

import "net"

// hasDisconnected cannot detect a disconnect on Windows.
func hasLeft(net.Conn) bool { return false }
