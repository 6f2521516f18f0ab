package vip

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// This file ends the TCP connections that clients had to a virtual IP address on a lost host.
//
// A client that waits for a result sends nothing, and so never learns that its server is gone. The address's new owner
// cannot reset the connection, because it does not know the sequence numbers. It sends an ACK with wrong numbers
// instead, a "tickle ACK". The client must answer with the right ones (RFC 9293), and the kernel answers that with a
// valid reset. Samba's CTDB and Pacemaker's portblock use the same method.
//
// A tickle does no harm to a connection that exists at both ends, so an outdated list is safe. A firewall that
// tracks connections drops a tickle unless both of its numbers are behind the real ones. So each of four rounds guesses
// another pair of halves of the number space. Delivery is not guaranteed: a stricter firewall drops all four.
//
// The primary's agent sends the list of connections only to the mirror's agent, which keeps it in memory. So a promoted
// replica, or an agent that restarted after the loss, sends no tickles. The list may lack the youngest connections.

// MaxTickles limits the list of one pair.
const MaxTickles = 8192

const (
	// burstSize tickles are sent every burstInterval, so that their answers overflow no queue.
	burstSize     = 64
	burstInterval = time.Millisecond
	// writeTimeout bounds the wait for a full socket buffer.
	writeTimeout = 50 * time.Millisecond
)

// Connection is a client's TCP connection.
type Connection struct{ Server, Client netip.AddrPort }

// Service is where the clients of a pair connect: each of the ports on each of the virtual addresses.
type Service struct {
	Addresses []netip.Addr
	Ports     []uint16
}

// Select returns the connections from other machines to the service, sorted, and at most MaxTickles.
func (s Service) Select(all []Connection) []Connection {
	var own []Connection
	for _, c := range all {
		server := c.Server.Addr()
		client := c.Client.Addr()
		if slices.Contains(s.Addresses, server) && slices.Contains(s.Ports, c.Server.Port()) &&
			client.IsGlobalUnicast() && client.Is4() == server.Is4() && client != server {
			own = append(own, c)
		}
	}
	slices.SortFunc(own, func(a, b Connection) int {
		return cmp.Or(a.Server.Compare(b.Server), a.Client.Compare(b.Client))
	})
	return own[:min(len(own), MaxTickles)]
}

// GroupByClient splits a sorted list into the connections from one address to one server.
func GroupByClient(list []Connection) (groups [][]Connection) {
	for len(list) > 0 {
		n := 1
		for n < len(list) && list[n].Server == list[0].Server && list[n].Client.Addr() == list[0].Client.Addr() {
			n++
		}
		groups = append(groups, list[:n])
		list = list[n:]
	}
	return groups
}

// SendTickles sends one tickle for each connection of a sorted list, and returns the first error. It needs CAP_NET_RAW,
// and this host must have the server's address. round counts from 0.
func SendTickles(ctx context.Context, list []Connection, round int) (err error) {
	for burst := range slices.Chunk(list, burstSize) {
		for _, group := range GroupByClient(burst) {
			err = cmp.Or(err, sendGroup(group, round))
		}
		if err := clock.Sleep(ctx, burstInterval); err != nil {
			return err
		}
	}
	return err
}

// sendGroup uses a socket of its own, because packets for an unreachable client occupy its buffer for seconds.
func sendGroup(group []Connection, round int) error {
	conn, err := net.ListenIP("ip:tcp", &net.IPAddr{IP: group[0].Server.Addr().AsSlice()})
	if err != nil {
		return fmt.Errorf("open a raw socket, which needs CAP_NET_RAW: %w", err)
	}
	defer conn.Close()
	for _, c := range group {
		if err := conn.SetWriteDeadline(clock.Now().Add(writeTimeout)); err != nil {
			return err
		}
		if _, err := conn.WriteToIP(encodeACK(c, round), &net.IPAddr{IP: c.Client.Addr().AsSlice()}); err != nil {
			return err
		}
	}
	return nil
}

// encodeACK returns a TCP header whose sequence and acknowledgment numbers are 0 or 2^31, by the round's two bits.
func encodeACK(c Connection, round int) []byte {
	const size, flagACK, window = 20, 0x10, 1024
	header := make([]byte, size)
	binary.BigEndian.PutUint16(header, c.Server.Port())
	binary.BigEndian.PutUint16(header[2:], c.Client.Port())
	header[4], header[8] = byte(round&1)<<7, byte(round&2)<<6
	header[12], header[13] = size/4<<4, flagACK
	binary.BigEndian.PutUint16(header[14:], window)
	SetChecksum(slices.Concat(c.Server.Addr().AsSlice(), c.Client.Addr().AsSlice()), header)
	return header
}

// SetChecksum sets the checksum of a TCP segment. addresses are its source and its destination, of either IP version.
func SetChecksum(addresses, segment []byte) {
	const protocolTCP, offset = 6, 16
	binary.BigEndian.PutUint16(segment[offset:], 0)
	sum := uint32(protocolTCP + len(segment)) // with the addresses, the pseudo-header
	for word := range slices.Chunk(slices.Concat(addresses, segment, make([]byte, len(segment)%2)), 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
		sum = sum&0xffff + sum>>16
	}
	binary.BigEndian.PutUint16(segment[offset:], ^uint16(sum))
}
