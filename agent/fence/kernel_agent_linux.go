package fence

import (
	"encoding/binary"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/sys/socket"
)

// The agent must reach its own and the partner's database over TCP even while they are fenced. It marks its
// sockets ([socket.Mark]), which needs the same privilege as changing these rules. Marked packets pass on loopback
// and toward the partner. Replies have no mark, so one set tracks the connections: local ones by the client's
// address and port, remote ones by the partner's address and the agent's port. The two cannot collide, because
// the partner's address is never local.
const (
	agentInChain, agentOutChain = "agent_in", "agent_out"
	askChain, replyChain        = "agent_ask", "agent_heard"
	agent4, agent6              = "agent4", "agent6"
	// agentConnTimeout exceeds the longest idle time of an agent's connection.
	agentConnTimeout = time.Minute
)

// agentChains pass the agent's own connections: in and out for a local database, ask and reply for the partner's.
type agentChains struct{ in, out, ask, reply *nftables.Chain }

func (w *writer) writeAgentChains(in content) (agentChains, error) {
	own := agentChains{
		w.emptyChain(agentInChain), w.emptyChain(agentOutChain), w.emptyChain(askChain), w.emptyChain(replyChain),
	}
	for _, f := range ipFamilies(agent4, agent6) {
		set, err := w.addClientSet(in, f, agentConnTimeout)
		if err != nil {
			return own, err
		}
		remember := []expr.Any{
			&expr.Dynset{SrcRegKey: peerRegister, SetName: set.Name, Operation: unix.NFT_DYNSET_OP_UPDATE},
		}
		remembered := []expr.Any{&expr.Lookup{SourceRegister: peerRegister, SetName: set.Name}}
		w.addRule(own.in, f.loadPeer(f.from, fromPort), remember, accept())
		w.addRule(own.out, f.loadPeer(f.to, toPort), remembered, accept())
		w.addRule(own.ask, f.loadPeer(f.to, fromPort), remember, accept())
		w.addRule(own.reply, f.loadPeer(f.from, toPort), remembered, accept())
	}
	return own, nil
}

// matchLocal matches packets from this host, and matchLoopbackOut those to it.
func matchLocal() []expr.Any       { return matchLoopback(expr.MetaKeyIIFNAME) }
func matchLoopbackOut() []expr.Any { return matchLoopback(expr.MetaKeyOIFNAME) }

func matchLoopback(key expr.MetaKey) []expr.Any {
	loopback := make([]byte, unix.IFNAMSIZ)
	copy(loopback, "lo")
	return []expr.Any{&expr.Meta{Key: key, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: loopback}}
}

// masqueradeBits of a mark make Podman (0x2000) and kube-proxy (0x4000) rewrite a packet's source address. The agent's
// mark has both, and its replies would then not be recognized.
const masqueradeBits = 0x6000

// matchAgentMark matches packets of the local agent, before and after clearMasqueradeBits. The mark does not leave the
// host.
func matchAgentMark() []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
		&expr.Bitwise{
			SourceRegister: 1, DestRegister: 1, Len: 4, Mask: markBytes(^uint32(masqueradeBits)), Xor: markBytes(0),
		},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: markBytes(socket.Mark &^ masqueradeBits)},
	}
}

// clearMasqueradeBits must follow matchAgentMark, whose masked value it stores.
func clearMasqueradeBits() []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: 1}}
}

func markBytes(mark uint32) []byte { return binary.NativeEndian.AppendUint32(nil, mark) }

// family describes IPv4 or IPv6: the address offsets in a packet, and the set of clients of that family.
type family struct {
	number         byte
	from, to, size uint32
	set            string
	address        nftables.SetDatatype
}

func ipFamilies(set4, set6 string) []family {
	return []family{
		{unix.NFPROTO_IPV4, 12, 16, 4, set4, nftables.TypeIPAddr},
		{unix.NFPROTO_IPV6, 8, 24, 16, set6, nftables.TypeIP6Addr},
	}
}

// peerRegister holds a client's address and port.
const peerRegister = unix.NFT_REG32_00

// loadPeer loads the peer's address and port from a packet of this family.
func (f family) loadPeer(address, port uint32) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{f.number}},
		&expr.Payload{DestRegister: peerRegister, Base: expr.PayloadBaseNetworkHeader, Offset: address, Len: f.size},
		&expr.Payload{
			DestRegister: peerRegister + f.size/4, Base: expr.PayloadBaseTransportHeader, Offset: port, Len: 2,
		},
	}
}

// addClientSet creates a set of address and port pairs, which rules populate.
func (w *writer) addClientSet(in content, f family, life time.Duration) (*nftables.Set, error) {
	key, err := nftables.ConcatSetType(f.address, nftables.TypeInetService)
	if err != nil {
		return nil, err
	}
	set := w.timedSet(f.set, key)
	set.Dynamic = true
	set.Timeout = life
	set.Size = clientsSize
	return set, w.addSet(set, in)
}

const clientsSize = 1 << 16
