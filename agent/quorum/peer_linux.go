package quorum

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// The structures of sock_diag(7). Ports and addresses are in network byte order.
type (
	diagSocketID struct {
		LocalPort, RemotePort [2]byte
		Local, Remote         [16]byte
		_                     uint32 // interface
		Cookie                uint64
	}
	diagRequest struct {
		Family, Protocol uint8
		_                [6]byte // extensions and states
		ID               diagSocketID
	}
	diagResponse struct {
		_, State, _, _ uint8
		_              diagSocketID
		_              [3]uint32 // timer and queues
		UserID, Inode  uint32
	}
)

// checkPeer fails unless the other end of a loopback connection belongs to the user.
func checkPeer(conn net.Conn, userID uint32) error {
	local, localOK := conn.LocalAddr().(*net.TCPAddr)
	remote, remoteOK := conn.RemoteAddr().(*net.TCPAddr)
	if !localOK || !remoteOK {
		return errClosed
	}
	peer, err := findSocket(remote.AddrPort(), local.AddrPort())
	if errors.Is(err, unix.ENOENT) { // the peer has gone, unless the kernel cannot even find the listener
		if _, err = findSocket(local.AddrPort(), remote.AddrPort()); err == nil {
			return errClosed
		}
	}
	switch {
	case err != nil:
		return fmt.Errorf("find the owner of the client's socket, which needs the kernel module tcp_diag: %w", err)
	case peer.State != tcpEstablished || peer.Inode == 0: // the kernel shows a closed socket as root's
		return errClosed
	case peer.UserID != userID:
		return fmt.Errorf("%w, and the client runs as user %d", errNotRoot, peer.UserID)
	}
	return nil
}

// findSocket returns the TCP socket with these addresses, or else a listener on the local one. Unlike /proc/net/tcp,
// the lookup does not slow down with the number of the host's sockets.
func findSocket(local, remote netip.AddrPort) (found diagResponse, err error) {
	request := diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, ID: diagSocketID{Cookie: math.MaxUint64}}
	if local.Addr().Unmap().Is4() {
		request.Family = unix.AF_INET
	}
	binary.BigEndian.PutUint16(request.ID.LocalPort[:], local.Port())
	binary.BigEndian.PutUint16(request.ID.RemotePort[:], remote.Port())
	copy(request.ID.Local[:], local.Addr().Unmap().AsSlice())
	copy(request.ID.Remote[:], remote.Addr().Unmap().AsSlice())
	data, err := binary.Append(nil, binary.NativeEndian, request)
	if err != nil {
		return found, err
	}
	kernel, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, nil)
	if err != nil {
		return found, err
	}
	defer kernel.Close()
	header := netlink.Header{Type: unix.SOCK_DIAG_BY_FAMILY, Flags: netlink.Request}
	responses, err := kernel.Execute(netlink.Message{Header: header, Data: data})
	if err != nil {
		return found, err
	}
	if len(responses) != 1 {
		return found, fmt.Errorf("%d sockets match", len(responses))
	}
	_, err = binary.Decode(responses[0].Data, binary.NativeEndian, &found)
	return found, err
}
