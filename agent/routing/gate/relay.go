package gate

import (
	"net"
	"net/netip"
)

// relay is a client connection and its upstream connection.
type relay struct {
	route  *activeRoute
	client net.Conn
	server net.Conn
	// seenAs is the client's address as the local database sees it.
	seenAs netip.AddrPort
	// first is sent to the server before relaying starts: a PROXY header, and the bytes read while looking for one.
	first []byte
}

// carrier moves the bytes of relays.
type carrier interface {
	// startRelay takes ownership of a relay and its sockets, or returns false.
	startRelay(p *relay) bool
	// cutRoute resets all relays of a route. It does not wait.
	cutRoute(w *activeRoute)
	// resumeRelays forwards the data that was withheld. It does not wait.
	resumeRelays()
	// byteCounts returns the bytes forwarded to servers and to clients.
	byteCounts() (toServers, toClients uint64)
	// stop resets or suspends all relays, and waits until that is done.
	stop()
}

func stopAll(carriers []carrier) {
	for _, c := range carriers {
		c.stop()
	}
}
