package health

import (
	"net/netip"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/sys/socket"
)

func readConnections(link LinkCounters) map[[2]netip.AddrPort]connection {
	conn, err := socket.OpenDiag(0)
	if err != nil {
		return nil
	}
	defer func() { _ = conn.Close() }() // It was only read.
	// A failed list is an empty one: missing evidence makes no host sick.
	accepted, _ := conn.ListWithInfo(link.OwnPort, 0)
	dialed, _ := conn.ListWithInfo(0, link.PartnerPort)
	found := map[[2]netip.AddrPort]connection{}
	for _, s := range slices.Concat(accepted, dialed) {
		if i := s.Info; i != nil && slices.Contains(link.Partner, s.Remote.Addr()) {
			found[[2]netip.AddrPort{s.Local, s.Remote}] = connection{
				segments: i.Data_segs_out, retransmitted: i.Total_retrans, duplicates: i.Dsack_dups, bytes: i.Bytes_sent,
				queueDelay: time.Duration(max(i.Rtt, i.Min_rtt)-i.Min_rtt) * time.Microsecond,
			}
		}
	}
	return found
}
