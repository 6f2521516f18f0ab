package fleet

import (
	"errors"
	"fmt"
)

// unplug pulls the machine's cable: its own address goes on working inside, as it does on a real host.
func (s *namespace) unplug() error {
	err := s.network.hub.ip(fmt.Sprintf("link set %s down", s.port))
	if s.cable != nil {
		err = errors.Join(err, s.cable.carrier(false))
	}
	return err
}

func (s *namespace) plug() error {
	err := s.network.hub.ip(fmt.Sprintf("link set %s up", s.port))
	if s.cable != nil {
		err = errors.Join(err, s.cable.carrier(true))
	}
	return err
}

// blackholeMAC is an unused Ethernet address. Frames sent to it are dropped silently, as by a firewall.
const nobody = "02:77:00:00:ff:ff"

// dropTraffic silently drops everything sent to another machine. The reverse direction still works.
func (s *namespace) lose(to *namespace) error {
	return s.ip(fmt.Sprintf("neigh replace %s lladdr %s dev eth0 nud permanent", to.address, nobody))
}

// restoreTraffic undoes dropTraffic.
func (s *namespace) deliver(to *namespace) error {
	return s.ip(fmt.Sprintf("neigh replace %s lladdr %s dev eth0 nud reachable", to.address, to.mac))
}

// detachPort removes the port from the bridge. The link stays up, so the machine sees only timeouts.
func (s *namespace) isolate() error {
	return s.network.hub.ip(fmt.Sprintf("link set %s nomaster", s.port))
}

// attachPort undoes detachPort.
func (s *namespace) rejoin() error {
	return s.network.hub.ip(fmt.Sprintf("link set %s master br0", s.port))
}

// Unplug pulls the host's network cable.
func (h *Host) Unplug() error { return h.space.unplug() }

// Plug puts it back.
func (h *Host) Plug() error { return h.space.plug() }

// CutToward drops traffic from this host to another, in that direction only.
func (h *Host) CutToward(other *Host) error { return h.space.lose(other.space) }

// MendToward undoes CutToward.
func (h *Host) MendToward(other *Host) error { return h.space.deliver(other.space) }

// CutTowardNode drops traffic from this host to a node, in that direction only.
func (h *Host) CutTowardNode(n *Node) error { return h.space.lose(n.space) }

// MendTowardNode undoes CutTowardNode.
func (h *Host) MendTowardNode(n *Node) error { return h.space.deliver(n.space) }

// CutAll silently drops all traffic of this host while its link stays up, like a failed switch or a firewall.
func (h *Host) CutAll() error { return h.space.isolate() }

// MendAll undoes CutAll, and no other cut.
func (h *Host) MendAll() error { return h.space.rejoin() }

// CutToward drops traffic from this node to a host, in that direction only.
func (n *Node) CutToward(h *Host) error { return n.space.lose(h.space) }

// MendToward undoes CutToward.
func (n *Node) MendToward(h *Host) error { return n.space.deliver(h.space) }
