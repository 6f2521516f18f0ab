package routing

import (
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
)

// topology keeps the latest message from each host of a pair that has replicas, and passes the hosts on to the engine.
// The loop owns it.
type topology struct {
	self   string
	engine engine.Replicator // nil: the engine supports no replicas

	file   lease.File                       // as last saved; zero without a pair
	latest map[string]*lease.PartnerMessage // by host
}

func newTopology(self string, eng engine.Engine) topology {
	t := topology{self: self, latest: map[string]*lease.PartnerMessage{}}
	t.engine, _ = eng.(engine.Replicator)
	return t
}

func (t *topology) setFile(file lease.File) {
	t.file = file
	for host := range t.latest {
		if _, listed := file.Hosts.Find(host); !listed {
			delete(t.latest, host)
		}
	}
	t.notifyEngine()
}

// recordMessage ignores a message from an earlier epoch than the host's last. Requests and responses travel on
// separate connections, and can overtake each other.
func (t *topology) recordMessage(from string, says lease.PartnerMessage) {
	_, listed := t.file.Hosts.Find(from)
	if last := t.latest[from]; listed && (last == nil || last.Epoch <= says.Epoch) {
		t.latest[from] = new(says)
		t.notifyEngine()
	}
}

func (t *topology) notifyEngine() {
	if t.engine == nil {
		return
	}
	var out engine.Topology
	if f := &t.file; f.Hosts != nil {
		out = engine.Topology{Pair: f.Pair, Epoch: uint64(f.Epoch), Self: t.self, Primary: f.Primary, Mirror: f.Mirror}
	}
	for _, h := range t.file.Hosts.All() {
		host := engine.Host{Peer: h.Peer, Delay: h.Delay}
		if says := t.latest[h.Host]; says != nil && says.Epoch == t.file.Epoch {
			host.Reported = &says.Engine
		}
		out.Hosts = append(out.Hosts, host)
	}
	t.engine.SetTopology(out)
}

// listGateSources returns the addresses (host:port) of the other hosts' links and gates. Their gates connect from one
// of them.
func (t *topology) listGateSources() (addresses []string) {
	for _, h := range t.file.Hosts.All() {
		if h.Host != t.self {
			addresses = append(addresses, h.LinkAddress)
		}
	}
	for _, says := range t.latest {
		addresses = append(addresses, says.GateAddress)
	}
	return addresses
}

// SetFile passes a saved epoch file to the engine. It must precede every operation that depends on the file.
func (r *Router) SetFile(file lease.File) { r.topology.setFile(file) }

// LatestMessages returns the last message of each host of a pair with replicas. The caller must not change it.
func (r *Router) LatestMessages() map[string]*lease.PartnerMessage { return r.topology.latest }
