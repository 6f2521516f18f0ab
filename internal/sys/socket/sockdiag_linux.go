package socket

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"unsafe"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// The layout of inet_diag_msg and of the inet_diag_sockid in it.
const (
	diagSize, diagIDAt, diagSendQueueAt        = 72, 4, 60
	idSize, idDestPortAt, idSourceAt, idDestAt = 48, 2, 4, 20
	// A request selects optional attributes with one bit each. infoAttribute is INET_DIAG_INFO.
	requestExtensionsAt, infoAttribute = 2, 2
	// sendingStates are the TCP states in which a socket can have data to send.
	sendingStates = 1<<unix.BPF_TCP_ESTABLISHED | 1<<unix.BPF_TCP_FIN_WAIT1 | 1<<unix.BPF_TCP_CLOSE_WAIT |
		1<<unix.BPF_TCP_LAST_ACK | 1<<unix.BPF_TCP_CLOSING
)

// Info is one end of a TCP connection. An IPv4 connection has IPv4 addresses, even on an IPv6 socket.
type Info struct {
	Local, Remote netip.AddrPort
	SendQueue     uint32 // bytes that the peer has not acknowledged
	// Info is set only by ListWithInfo. The fields that an older kernel lacks are zero.
	Info *unix.TCPInfo

	family byte
	id     [idSize]byte
}

// Diag is a connection to the kernel.
type Diag struct{ netlink *netlink.Conn }

// OpenDiag connects in the network namespace with that descriptor; 0: the caller's.
func OpenDiag(netns int) (Diag, error) {
	conn, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, &netlink.Config{NetNS: netns})
	if err != nil {
		return Diag{}, fmt.Errorf("open a netlink socket: %w", err)
	}
	return Diag{conn}, nil
}

// Close closes the connection.
func (c Diag) Close() error { return c.netlink.Close() }

// List returns the sockets with that local port whose peer may still be waiting for data. It needs no privilege.
func (c Diag) List(port uint16) ([]Info, error) {
	sockets, err := c.list(port, 0, false)
	return slices.DeleteFunc(sockets, func(s Info) bool { return s.Local.Port() != port }), err
}

// ListWithInfo is List with each socket's statistics. It selects by local and remote port; 0: any.
func (c Diag) ListWithInfo(localPort, remotePort uint16) ([]Info, error) {
	return c.list(localPort, remotePort, true)
}

func (c Diag) list(localPort, remotePort uint16, withInfo bool) ([]Info, error) {
	var sockets []Info
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		filter := Info{family: family}
		binary.BigEndian.PutUint16(filter.id[:], localPort)
		binary.BigEndian.PutUint16(filter.id[idDestPortAt:], remotePort)
		request := filter.encodeRequest(unix.SOCK_DIAG_BY_FAMILY, netlink.Dump)
		if withInfo {
			request.Data[requestExtensionsAt] = 1 << (infoAttribute - 1)
		}
		messages, err := c.netlink.Execute(request)
		if err != nil {
			return nil, fmt.Errorf("list the sockets: %w", err)
		}
		for _, m := range messages {
			if len(m.Data) >= diagSize {
				sockets = append(sockets, decodeSocket(m.Data))
			}
		}
	}
	return sockets, nil
}

// Destroy aborts a listed socket, unless it is already gone. It needs CAP_NET_ADMIN.
func (c Diag) Destroy(s Info) error {
	_, err := c.netlink.Execute(s.encodeRequest(unix.SOCK_DESTROY, netlink.Acknowledge))
	if err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ESTALE) {
		return fmt.Errorf("destroy a socket, which needs CONFIG_INET_DIAG_DESTROY: %w", err)
	}
	return nil
}

// encodeRequest returns an inet_diag_req_v2.
func (s Info) encodeRequest(kind netlink.HeaderType, flags netlink.HeaderFlags) netlink.Message {
	data := binary.NativeEndian.AppendUint32([]byte{s.family, unix.IPPROTO_TCP, 0, 0}, sendingStates)
	return netlink.Message{
		Header: netlink.Header{Type: kind, Flags: netlink.Request | flags}, Data: append(data, s.id[:]...),
	}
}

func decodeSocket(diag []byte) Info {
	s := Info{
		family: diag[0], id: [idSize]byte(diag[diagIDAt:]), SendQueue: binary.NativeEndian.Uint32(diag[diagSendQueueAt:]),
	}
	endpoint := func(addressAt, portAt int) netip.AddrPort {
		address := netip.AddrFrom16([16]byte(s.id[addressAt:])).Unmap()
		if s.family == unix.AF_INET {
			address = netip.AddrFrom4([4]byte(s.id[addressAt:]))
		}
		return netip.AddrPortFrom(address, binary.BigEndian.Uint16(s.id[portAt:]))
	}
	s.Local, s.Remote = endpoint(idSourceAt, 0), endpoint(idDestAt, idDestPortAt)
	s.Info = decodeInfo(diag[diagSize:])
	return s
}

func decodeInfo(attributes []byte) *unix.TCPInfo {
	decoder, err := netlink.NewAttributeDecoder(attributes)
	for err == nil && decoder.Next() {
		if decoder.Type() != infoAttribute {
			continue
		}
		info := new(unix.TCPInfo)
		copy(unsafe.Slice((*byte)(unsafe.Pointer(info)), unsafe.Sizeof(*info)), decoder.Bytes())
		return info
	}
	return nil
}
