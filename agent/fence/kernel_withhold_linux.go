package fence

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

const (
	withheldPrefix = "withheld_"
	// withholdChain drops the packets that carry data.
	withholdChain = "withhold"
)

// withheldSet contains the port while answers are withheld. The element has an effect only while the port is open under
// a lease. It neither expires nor is removed when the port closes, so that the next agent process finds it.
func withheldSet(s Service) string { return fmt.Sprintf("%s%d_%s", withheldPrefix, s.Port, s.Name) }

// withheldElements returns the changes to withheldSet that go with a renewal.
func (s state) withheldElements() []element {
	list := []element{{set: withheldSet(s.service), remove: true}}
	if s.withheld {
		list = append(list, element{set: withheldSet(s.service), key: portBytes(s.service.Port)})
	}
	return list
}

// writeWithheldSet creates withheldSet, or keeps it with its element.
func (w *writer) writeWithheldSet(in content, s state) error {
	set := w.timedSet(withheldSet(s.service), nftables.TypeInetService)
	if err := w.addSet(set, in); err != nil || !s.withheld {
		return err
	}
	return w.SetAddElements(set, timedPort{port: s.service.Port}.element())
}

// writeWithholdChain lets packets without data pass, so that no client's keepalive or tcp_user_timeout ends its
// session. nftables cannot subtract lengths, but a rule stops at a load beyond the packet's end. So there is one rule
// for each length of the TCP header, which loads the byte after it.
func (w *writer) writeWithholdChain() {
	const lengthAt, minWords, maxWords = 12, 5, 15
	c := w.emptyChain(withholdChain)
	for words := uint32(minWords); words <= maxWords; words++ {
		w.addRule(c, matchTCP(), []expr.Any{
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: lengthAt, Len: 1},
			&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{0xf0}, Xor: []byte{0}},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{byte(words << 4)}},
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 4 * words, Len: 1},
			&expr.Cmp{Op: expr.CmpOpGte, Register: 1, Data: []byte{0}},
			&expr.Verdict{Kind: expr.VerdictDrop},
		})
	}
}

// writeWithholdRules must follow the exemptions of agent and partner, and precede the rules that admit clients.
func (w *writer) writeWithholdRules(out *nftables.Chain, s Service) {
	for range lookups {
		w.addRule(out, loadPort(fromPort), lookupSet(withheldSet(s)), lookupSet(openSet(s)),
			jumpTo(&nftables.Chain{Name: withholdChain}))
	}
}

// The layout of inet_diag_msg and of the inet_diag_sockid in it; see sock_diag(7).
const (
	diagSize, diagIDAt, diagSendQueueAt = 72, 4, 60
	idSize, idSourceAt, idDestAt        = 48, 4, 20
	// sendingStates are the TCP states in which a socket can have data to send.
	sendingStates = 1<<unix.BPF_TCP_ESTABLISHED | 1<<unix.BPF_TCP_FIN_WAIT1 | 1<<unix.BPF_TCP_CLOSE_WAIT |
		1<<unix.BPF_TCP_LAST_ACK | 1<<unix.BPF_TCP_CLOSING
)

func (r *netRules) destroySockets(s Service) error {
	conn, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, &netlink.Config{NetNS: r.netns})
	if err != nil {
		return fmt.Errorf("open a netlink socket: %w", err)
	}
	defer conn.Close()
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		filter := append(portBytes(s.Port), make([]byte, idSize-2)...)
		sockets, err := conn.Execute(diagRequest(unix.SOCK_DIAG_BY_FAMILY, netlink.Dump, family, filter))
		if err != nil {
			return fmt.Errorf("list the sockets: %w", err)
		}
		for _, m := range sockets {
			if !hasDataForClient(s, m.Data) {
				continue
			}
			_, err := conn.Execute(diagRequest(unix.SOCK_DESTROY, netlink.Acknowledge, family, m.Data[diagIDAt:][:idSize]))
			if err != nil && !isNotFound(err) && !errors.Is(err, unix.ESTALE) {
				return fmt.Errorf("destroy a socket, which needs CONFIG_INET_DIAG_DESTROY: %w", err)
			}
		}
	}
	return nil
}

// diagRequest encodes an inet_diag_req_v2.
func diagRequest(kind netlink.HeaderType, flags netlink.HeaderFlags, family byte, id []byte) netlink.Message {
	data := binary.NativeEndian.AppendUint32([]byte{family, unix.IPPROTO_TCP, 0, 0}, sendingStates)
	return netlink.Message{Header: netlink.Header{Type: kind, Flags: netlink.Request | flags}, Data: append(data, id...)}
}

// hasDataForClient reports whether an inet_diag_msg describes a socket of the service with data that a client has not
// acknowledged.
func hasDataForClient(s Service, diag []byte) bool {
	if len(diag) < diagSize || binary.NativeEndian.Uint32(diag[diagSendQueueAt:]) == 0 {
		return false
	}
	id := diag[diagIDAt:]
	address := func(at int) netip.Addr {
		if diag[0] == unix.AF_INET {
			return netip.AddrFrom4([4]byte(id[at:]))
		}
		return netip.AddrFrom16([16]byte(id[at:])).Unmap()
	}
	return binary.BigEndian.Uint16(id) == s.Port && !slices.Contains(s.Partners, address(idDestAt)) &&
		(len(s.Addresses) == 0 || slices.Contains(s.Addresses, address(idSourceAt)))
}
