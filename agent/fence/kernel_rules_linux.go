package fence

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// The base chains. They run just before the usual filter chains, which cannot override a reject here.
const (
	inputChain   = "input"
	outputChain  = "output"
	forwardChain = "forward"
	priority     = -10
)

// writer collects the rules of a table in a transaction.
type writer struct {
	*nftables.Conn
	table *nftables.Table
	count int
	sets  uint32
}

// bases are the base chains. Each jumps to the corresponding chain of every instance.
type bases struct {
	input, output, forward *nftables.Chain
}

// writeTable adds the changes from in to the plan to the transaction, and returns the number of rules. Rules are
// replaced within their chains, so a packet sees either all old or all new rules. Remaining sets keep their
// elements.
func (r *netRules) writeTable(c *nftables.Conn, in content, p plan) (int, error) {
	w := &writer{Conn: c, table: r.table}
	c.AddTable(r.table)
	token := w.timedSet(tokenSet, nftables.TypeMark)
	token.Timeout = tokenLife
	sets := []string{tokenSet, resetSet4, resetSet6, agent4, agent6}
	chains := []string{
		layout, inputChain, outputChain, forwardChain, resetChain, agentInChain, agentOutChain, askChain, replyChain,
		withholdChain,
	}
	if err := w.addSet(token, in); err != nil {
		return 0, err
	}
	c.AddChain(&nftables.Chain{Table: r.table, Name: layout})
	b := bases{
		w.baseChain(inputChain, nftables.ChainHookInput), w.baseChain(outputChain, nftables.ChainHookOutput),
		w.baseChain(forwardChain, nftables.ChainHookForward),
	}
	w.addRule(b.output, matchLoopbackOut(), matchAgentMark(), clearMasqueradeBits())
	resetClient, err := w.writeResetChain(in)
	if err != nil {
		return 0, err
	}
	own, err := w.writeAgentChains(in)
	if err != nil {
		return 0, err
	}
	w.writeWithholdChain()
	known := slices.Clone(p.letGo)
	for _, s := range p.states {
		known = append(known, s.service.Name)
		sets = append(sets, setNames(s.service)...)
		chains = append(chains, chainNames(s.service.Name)...)
		sessionSets, err := w.writeSessionSets(in, s.service)
		if err != nil {
			return 0, err
		}
		sets = append(append(sets, withheldSet(s.service)), sessionSets...)
		if err := w.writeElements(in, s); err != nil {
			return 0, err
		}
		w.writeService(b, resetClient, own, s.service)
	}
	// Known instances come first, so that leftover rules under a former name do not cut their clients.
	keptSets, keptChains := w.keepUnknown(b, in, known)
	w.removeUnused(in, append(chains, keptChains...), append(sets, keptSets...))
	return w.count, nil
}

// writeElements creates the service's sets and adds the required elements.
func (w *writer) writeElements(in content, s state) error {
	replaced := s.fresh && s.replaces(in)
	for _, name := range setNames(s.service) {
		set := w.timedSet(name, nftables.TypeInetService)
		if err := w.addSet(set, in); err != nil {
			return err
		}
		if replaced && slices.Contains(in.sets, name) {
			w.FlushSet(set)
		}
	}
	for _, e := range s.elements() {
		if slices.Contains(in.sets, e.set) && !replaced {
			continue
		}
		if err := w.SetAddElements(w.timedSet(e.set, nftables.TypeInetService), e.element()); err != nil {
			return err
		}
	}
	return w.writeWithheldSet(in, s)
}

// leftoverTolerance is how long an element from an earlier process may outlast the same lease: [tokenLife] plus
// the kernel's tick rounding.
const leftoverTolerance = tokenLife + 50*time.Millisecond

// replaces reports whether an element left by an earlier process would outlast the known lease. Elements that
// expire in time are kept, because each reinsertion extends them slightly.
func (s state) replaces(in content) bool {
	for _, name := range setNames(s.service) {
		e, open := in.open[name]
		switch {
		case !open, s.endless:
		case e.left == 0, s.timed && e.left > s.left+leftoverTolerance:
			return true
		}
	}
	return false
}

// keepUnknown preserves the rules of unknown instances and links the new base chains to them. It closes their
// openings without expiry, because no lease backs those and nothing else would close them.
func (w *writer) keepUnknown(b bases, in content, known []string) (sets, chains []string) {
	for _, name := range in.sets {
		instance, _, ok := parseSet(name)
		if !ok || slices.Contains(known, instance) {
			continue
		}
		sets = append(sets, name)
		if e, open := in.open[name]; open && e.left == 0 && !strings.HasPrefix(name, withheldPrefix) {
			w.FlushSet(w.timedSet(name, nftables.TypeInetService))
		}
	}
	for _, base := range []*nftables.Chain{b.input, b.output, b.forward} {
		for _, name := range in.chains {
			instance, ok := strings.CutPrefix(name, base.Name+ofInstance)
			if !ok || slices.Contains(known, instance) {
				continue
			}
			w.addRule(base, matchTCP(), jumpTo(&nftables.Chain{Name: name}))
		}
	}
	for _, name := range in.chains {
		for _, prefix := range []string{
			inPrefix, outPrefix, inputChain + ofInstance, outputChain + ofInstance, forwardChain + ofInstance,
		} {
			if instance, ok := strings.CutPrefix(name, prefix); ok && !slices.Contains(known, instance) {
				chains = append(chains, name)
				w.count += in.rules[name]
			}
		}
	}
	return sets, chains
}

// addSet adds a set that does not exist yet. It assigns the set's ID itself, because the library's counter is
// shared by all connections without a mutex.
func (w *writer) addSet(set *nftables.Set, in content) error {
	if slices.Contains(in.sets, set.Name) {
		return nil
	}
	w.sets++
	set.ID = w.sets
	return w.AddSet(set, nil)
}

// removeUnused deletes unused objects. Rules go first, because they refer to chains and sets.
func (w *writer) removeUnused(in content, chains, sets []string) {
	var releasing []*nftables.Chain
	for _, name := range in.chains {
		if !slices.Contains(chains, name) {
			c := &nftables.Chain{Table: w.table, Name: name}
			w.FlushChain(c)
			releasing = append(releasing, c)
		}
	}
	for _, c := range releasing {
		w.DelChain(c)
	}
	for _, name := range in.sets {
		if !slices.Contains(sets, name) && !strings.HasPrefix(name, "__") {
			w.DelSet(&nftables.Set{Table: w.table, Name: name})
		}
	}
}

func (w *writer) timedSet(name string, key nftables.SetDatatype) *nftables.Set {
	return &nftables.Set{Table: w.table, Name: name, KeyType: key, HasTimeout: true}
}

func (w *writer) baseChain(name string, hook *nftables.ChainHook) *nftables.Chain {
	accept := nftables.ChainPolicyAccept
	c := w.AddChain(&nftables.Chain{
		Table: w.table, Name: name, Hooknum: hook, Priority: nftables.ChainPriorityRef(priority),
		Type: nftables.ChainTypeFilter, Policy: &accept,
	})
	w.FlushChain(c)
	return c
}

func (w *writer) addRule(c *nftables.Chain, parts ...[]expr.Any) {
	w.AddRule(&nftables.Rule{Table: w.table, Chain: c, Exprs: slices.Concat(parts...)})
	w.count++
}

// instanceChain returns an instance's empty chain for a base chain.
func (w *writer) instanceChain(base *nftables.Chain, s Service) *nftables.Chain {
	c := w.emptyChain(base.Name + ofInstance + s.Name)
	w.addRule(base, matchTCP(), jumpTo(c))
	return c
}

func (w *writer) emptyChain(name string) *nftables.Chain {
	c := w.AddChain(&nftables.Chain{Table: w.table, Name: name})
	w.FlushChain(c)
	return c
}

// writeService writes the rules of one instance.
func (w *writer) writeService(b bases, resetClient *nftables.Chain, own agentChains, s Service) {
	in := w.emptyChain(inChain(s))
	out := w.emptyChain(outChain(s))
	w.addRule(in, matchLocal(), matchAgentMark(), jumpTo(own.in))
	w.addRule(out, jumpTo(own.out))
	w.writeSessionRules(out, s)
	input := w.instanceChain(b.input, s)
	output := w.instanceChain(b.output, s)
	forward := w.instanceChain(b.forward, s)
	for _, address := range anyAddress(s.Addresses) {
		w.addRule(input, matchDest(address), tcpPort(toPort, s.Port), jumpTo(in))
		w.addRule(output, matchSource(address), tcpPort(fromPort, s.Port), jumpTo(out))
	}
	if s.PartnerPort != 0 {
		// The partner's fence admits this host's address for replication. Once this host is primary, local clients
		// must not use that exemption or receive late responses. That includes the database's OS user, because a
		// primary does not replicate from its partner. Resets pass, or the clients would not learn of the rejection.
		// Forwarded traffic (containers, virtual machines) may also use this host's address.
		for _, p := range s.Partners {
			w.addRule(input, matchSource(p), matchTCP(), jumpTo(own.reply))
			w.addRule(output, matchDest(p), matchTCP(), matchAgentMark(), jumpTo(own.ask))
			for range lookups {
				away := lookupSet(awaySet(s))
				w.addRule(input, matchSource(p), matchTCP(), loadPort(fromPort), away, noResetFlag(), reject())
				w.addRule(output, matchDest(p), matchTCP(), loadPort(toPort), away, noResetFlag(), reject())
				w.addRule(forward, matchSource(p), matchTCP(), loadPort(fromPort), away, reject())
				w.addRule(forward, matchDest(p), matchTCP(), loadPort(toPort), away, reject())
			}
		}
	}
	w.writeBarred(output, forward, s)
	for _, p := range s.Partners {
		w.addRule(in, matchSource(p), accept())
		w.addRule(out, matchDest(p), accept())
	}
	w.writeVerdicts(in, s, toPort)
	w.addRule(in, reject())
	w.writeWithholdRules(out, s)
	w.writeVerdicts(out, s, fromPort)
	w.addRule(out, jumpTo(resetClient))
}

// writeBarred ends the instance's chains with the rules for [Service.Barred]. They reject only requests, which takes
// two rules for each address: the whole table must be installed within tokenLife.
func (w *writer) writeBarred(output, forward *nftables.Chain, s Service) {
	if len(s.Barred) == 0 {
		return
	}
	closed := []expr.Any{&expr.Immediate{Register: 1, Data: portBytes(s.Port)}}
	for range lookups {
		closed = append(closed, &expr.Lookup{SourceRegister: 1, SetName: openSet(s), Invert: true})
	}
	skip := []expr.Any{&expr.Verdict{Kind: expr.VerdictReturn}}
	w.addRule(output, matchAgentMark(), skip)
	w.addRule(output, closed, skip)
	w.addRule(forward, closed, skip)
	for _, p := range s.Barred {
		w.addRule(output, matchDest(p.Addr()), tcpPort(toPort, p.Port()), noResetFlag(), reject())
		w.addRule(forward, matchDest(p.Addr()), tcpPort(toPort, p.Port()), reject())
	}
}

// writeVerdicts writes the rules that accept packets between a client and the database. Outbound packets are
// filtered too, because a paused and resumed database may respond after its lease has expired.
func (w *writer) writeVerdicts(c *nftables.Chain, s Service, port uint32) {
	for _, set := range []string{openSet(s), readsSet(s)} {
		for range lookups {
			w.addRule(c, loadPort(port), lookupSet(set), accept())
		}
	}
	// Resets carry no response data, and the resets that these rules send also pass through these chains.
	w.addRule(c, resetFlag(), accept())
}

// The chain that resets a client and then the database, and the sets of clients already reset.
const (
	resetChain           = "tell"
	resetSet4, resetSet6 = "told4", "told6"
	// resetClientTimeout exceeds the time until the database retransmits unacknowledged data.
	resetClientTimeout = 5 * time.Second
)

// writeResetChain writes the chain for packets from a fenced database. A plain reject would notify only the
// database, and a client waiting for a response would hang forever. So the first packet is rewritten into a TCP
// reset for the client, which ignores the payload. The retransmission is rejected, which resets the database's
// side.
func (w *writer) writeResetChain(in content) (*nftables.Chain, error) {
	c := w.emptyChain(resetChain)
	for _, f := range ipFamilies(resetSet4, resetSet6) {
		set, err := w.addClientSet(in, f, resetClientTimeout)
		if err != nil {
			return nil, err
		}
		client := f.loadPeer(f.to, toPort)
		w.addRule(c, client, []expr.Any{&expr.Lookup{SourceRegister: peerRegister, SetName: set.Name}}, reject())
		w.addRule(c, client, []expr.Any{
			&expr.Dynset{SrcRegKey: peerRegister, SetName: set.Name, Operation: unix.NFT_DYNSET_OP_ADD},
		}, makeReset(), accept())
	}
	w.addRule(c, reject()) // the set is full
	return c, nil
}

// makeReset turns an outbound TCP packet into a reset; its checksum is computed later. It writes only the flags,
// because Linux 7.3 silently aborts a rule that touches the preceding byte, the header length.
func makeReset() []expr.Any {
	const ackFlag = 16
	return []expr.Any{
		&expr.Immediate{Register: 1, Data: []byte{rstFlag | ackFlag}},
		&expr.Payload{
			OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: flagsAt, Len: 1,
		},
	}
}

// lookups is the number of set lookups per verdict. A renewal replaces an element, and in kernels before 6.17 a
// concurrent lookup on another CPU may miss both the old and the new one. The second lookup starts after the
// replacement. Without it, renewals would occasionally reset a client.
const lookups = 2

// anyAddress returns the list or, if it is empty, the zero address, which matches all addresses.
func anyAddress(list []netip.Addr) []netip.Addr {
	if len(list) == 0 {
		return []netip.Addr{{}}
	}
	return list
}

// Offsets of the addresses in the IPv4 and IPv6 headers.
func matchSource(a netip.Addr) []expr.Any { return matchAddress(a, 12, 8) }
func matchDest(a netip.Addr) []expr.Any   { return matchAddress(a, 16, 24) }

func matchAddress(a netip.Addr, at4, at6 uint32) []expr.Any {
	if !a.IsValid() {
		return nil
	}
	family := byte(unix.NFPROTO_IPV4)
	at := at4
	if a.Is6() {
		family = unix.NFPROTO_IPV6
		at = at6
	}
	b := a.AsSlice()
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{family}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: at, Len: uint32(len(b))},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: b},
	}
}

// Offsets of the ports in the TCP header.
const (
	fromPort, toPort = 0, 2
	flagsAt, rstFlag = 13, 4
)

func loadPort(at uint32) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: at, Len: 2},
	}
}

func tcpPort(at uint32, port uint16) []expr.Any {
	return slices.Concat(matchTCP(), loadPort(at), []expr.Any{
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: portBytes(port)},
	})
}

func matchTCP() []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_TCP}},
	}
}

// resetFlag and noResetFlag test the RST flag. Use them only in chains that see nothing but TCP.
func resetFlag() []expr.Any   { return compareResetFlag(expr.CmpOpNeq) }
func noResetFlag() []expr.Any { return compareResetFlag(expr.CmpOpEq) }

// compareResetFlag compares the RST flag with 0.
func compareResetFlag(op expr.CmpOp) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: flagsAt, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{rstFlag}, Xor: []byte{0}},
		&expr.Cmp{Op: op, Register: 1, Data: []byte{0}},
	}
}

func lookupSet(set string) []expr.Any {
	return []expr.Any{&expr.Lookup{SourceRegister: 1, SetName: set}}
}

func accept() []expr.Any { return []expr.Any{&expr.Verdict{Kind: expr.VerdictAccept}} }

func jumpTo(c *nftables.Chain) []expr.Any {
	return []expr.Any{&expr.Verdict{Kind: expr.VerdictJump, Chain: c.Name}}
}

// reject resets the sender's connection, so that the sender does not wait forever.
func reject() []expr.Any {
	return append(matchTCP(), &expr.Reject{Type: unix.NFT_REJECT_TCP_RST})
}
