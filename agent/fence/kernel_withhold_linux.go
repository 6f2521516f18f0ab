package fence

import (
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/witnessd/witnessd/internal/sys/socket"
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

func (r *netRules) destroySockets(s Service) error {
	kernel, err := socket.OpenDiag(r.netns)
	if err != nil {
		return err
	}
	defer kernel.Close()
	sockets, err := kernel.List(s.Port)
	if err != nil {
		return err
	}
	for _, socket := range sockets {
		if !hasDataForClient(s, socket) {
			continue
		}
		if err := kernel.Destroy(socket); err != nil {
			return err
		}
	}
	return nil
}

// hasDataForClient reports whether a socket on the service's port has data that a client has not acknowledged.
func hasDataForClient(s Service, socket socket.Info) bool {
	return socket.SendQueue > 0 && !slices.Contains(s.Partners, socket.Remote.Addr()) &&
		(len(s.Addresses) == 0 || slices.Contains(s.Addresses, socket.Local.Addr()))
}
