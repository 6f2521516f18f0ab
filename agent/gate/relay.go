package gate

import "net"

// relay is one client's connection and the one that was made for it.
type relay struct {
	way    *activeRoute
	client net.Conn
	server net.Conn
	// first goes to the server before the client's bytes: a PROXY header, and what was read while looking for one.
	first []byte
}

// carrier moves the bytes of relays.
type carrier interface {
	// startRelay takes ownership of a relay and its sockets, or returns false.
	startRelay(p *relay) bool
	// cutRoute resets all relays of a way. It does not wait.
	cutRoute(w *activeRoute)
	// byteCounts is how many bytes went to servers and to clients.
	byteCounts() (toServers, toClients uint64)
	// stop cuts everything and returns when all is closed.
	stop()
}

func stopAll(carriers []carrier) {
	for _, c := range carriers {
		c.stop()
	}
}
