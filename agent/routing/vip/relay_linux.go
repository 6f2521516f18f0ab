package vip

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Until the next owner has announced an address, clients send to its former one, whose kernel drops their packets. A
// client repeats a SYN only after a second, which is several times as long as a switchover takes. So the former owner
// keeps those SYNs, and passes them on. The new owner answers the client directly, subject to its own fence.

const (
	// ownerTimeout is how long SYNs are kept for an address's next owner. By then, clients have repeated them.
	ownerTimeout = 2 * time.Second
	// forwardTimeout is how long SYNs are passed on. It covers the new owner's second announcement.
	forwardTimeout = 300 * time.Millisecond
	// ownerProbeInterval is the least time between two searches for the next owner.
	ownerProbeInterval = 10 * time.Millisecond

	ipv4HeaderSize, ipv6HeaderSize = 20, 40
)

// captureSYNs starts to queue the SYNs that this host receives for an address. The caller must call relay, which
// blocks until they are passed on or given up.
func (n hostNetwork) captureSYNs(p binding) (relay func() error, err error) {
	if !p.hasNeighbors() {
		return func() error { return nil }, nil
	}
	filter, err := bpf.Assemble(filterSYNs(p.address.Addr()))
	if err != nil {
		return nil, err
	}
	protocol := unix.ETH_P_IP
	if p.address.Addr().Is6() {
		protocol = unix.ETH_P_IPV6
	}
	conn, err := packet.Listen(&p.link, packet.Datagram, protocol, &packet.Config{Filter: filter})
	if err != nil {
		return nil, fmt.Errorf("open a packet socket, which needs CAP_NET_RAW: %w", err)
	}
	return func() error {
		defer conn.Close()
		owner, err := n.awaitOwner(p, clock.Now().Add(ownerTimeout))
		if owner == nil {
			return err
		}
		return forwardSYNs(conn, owner, clock.Now().Add(forwardTimeout))
	}, nil
}

// awaitOwner returns the MAC address of the machine that has taken the address, or nil at the deadline.
func (n hostNetwork) awaitOwner(p binding, deadline time.Time) (net.HardwareAddr, error) {
	for ; clock.Now().Before(deadline); time.Sleep(ownerProbeInterval) {
		owner, err := n.probeOwner(p)
		if err != nil {
			return nil, fmt.Errorf("find the address's next owner: %w", err)
		}
		if len(owner) > 0 && !bytes.Equal(owner, p.link.HardwareAddr) { // A switch may answer from its cache.
			return owner, nil
		}
	}
	return nil, nil
}

// forwardSYNs sends the queued packets, and those that arrive until the deadline.
func forwardSYNs(conn *packet.Conn, owner net.HardwareAddr, deadline time.Time) error {
	err := conn.SetDeadline(deadline)
	for buffer := make([]byte, 1500); err == nil; {
		var size int
		if size, _, err = conn.ReadFrom(buffer); err != nil {
			break
		}
		if syn := completeSYN(buffer[:size]); syn != nil {
			_, err = conn.WriteTo(syn, &packet.Addr{HardwareAddr: owner})
		}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	return err
}

// completeSYN returns an IP packet that filterSYNs has accepted without its padding, or nil if it is truncated. It sets
// the TCP checksum, which a virtual network card may have left unfinished.
func completeSYN(ip []byte) []byte {
	const tcpHeaderSize = 20
	headerSize := ipv4HeaderSize
	addressSize := net.IPv4len
	size := int(binary.BigEndian.Uint16(ip[2:]))
	if ip[0]>>4 == 6 {
		headerSize = ipv6HeaderSize
		addressSize = net.IPv6len
		size = ipv6HeaderSize + int(binary.BigEndian.Uint16(ip[4:]))
	}
	if size > len(ip) || size < headerSize+tcpHeaderSize {
		return nil
	}
	SetChecksum(ip[headerSize-2*addressSize:headerSize], ip[headerSize:size])
	return ip[:size]
}

// filterSYNs returns a program that accepts connection attempts to an address, if they have no IP options and were sent
// to this host's MAC address.
func filterSYNs(to netip.Addr) (program []bpf.Instruction) {
	require := func(value uint32, load ...bpf.Instruction) {
		program = append(append(program, load...), bpf.JumpIf{Cond: bpf.JumpEqual, Val: value, SkipTrue: 1},
			bpf.RetConstant{})
	}
	const flagsOffset, flagSYN, flagsACKOrRST, plainIPv4 = 13, 0x02, 0x14, 0x45
	require(unix.PACKET_HOST, bpf.LoadExtension{Num: bpf.ExtType})
	headerSize := ipv6HeaderSize
	protocolOffset := uint32(6)
	if to.Is4() {
		headerSize = ipv4HeaderSize
		protocolOffset = 9
		require(plainIPv4, bpf.LoadAbsolute{Size: 1})
	}
	require(unix.IPPROTO_TCP, bpf.LoadAbsolute{Off: protocolOffset, Size: 1})
	address := to.AsSlice() // the last field of either header
	for i := 0; i < len(address); i += 4 {
		require(binary.BigEndian.Uint32(address[i:]), bpf.LoadAbsolute{Off: uint32(headerSize - len(address) + i), Size: 4})
	}
	require(flagSYN, bpf.LoadAbsolute{Off: uint32(headerSize + flagsOffset), Size: 1},
		bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: flagSYN | flagsACKOrRST})
	return append(program, bpf.RetConstant{Val: 1 << 16})
}
