package health

import (
	"net/netip"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// LinkCounters selects the TCP connections between this host's database and its partner's, whichever of them has
// dialed.
type LinkCounters struct {
	Partner              []netip.Addr
	PartnerPort, OwnPort uint16
}

// connection has the counters of one socket.
type connection struct {
	segments, retransmitted, duplicates uint32 // They wrap around.
	bytes                               uint64
	queueDelay                          time.Duration
}

// LinkMeter measures what a host sends over a link. The zero value is ready to use.
type LinkMeter struct {
	retransmissions uint64
	last            map[[2]netip.AddrPort]connection // by local and remote address
}

// Read returns the traffic since the last call. Listing sockets walks the kernel's whole table, so it does that only
// while the host retransmits at all, and otherwise returns no traffic.
func (m *LinkMeter) Read(h HostCounters, link LinkCounters) (sent hosthealth.Traffic) {
	before := m.last
	count := h.CountRetransmissions()
	isQuiet := count == m.retransmissions || len(link.Partner) == 0
	m.retransmissions = count
	m.last = nil
	if isQuiet {
		return sent
	}
	m.last = readConnections(link)
	for id, now := range m.last {
		was, known := before[id]
		if !known || now.bytes < was.bytes {
			continue
		}
		retransmitted := now.retransmitted - was.retransmitted
		duplicates := now.duplicates - was.duplicates
		sent.Segments += uint64(now.segments - was.segments)
		sent.Bytes += now.bytes - was.bytes
		sent.Lost += uint64(retransmitted - min(duplicates, retransmitted))
		sent.QueueDelay = max(sent.QueueDelay, now.queueDelay)
	}
	return sent
}
