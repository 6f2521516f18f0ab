package lab

import (
	"errors"
	"fmt"
)

// setLinkDown pulls the machine's cable: its own address keeps working locally, as it does on a real host.
func (s *namespace) setLinkDown() error {
	err := s.network.hub.runIP(fmt.Sprintf("link set %s down", s.port))
	if s.cable != nil {
		err = errors.Join(err, s.cable.setCarrier(false))
	}
	return err
}

func (s *namespace) setLinkUp() error {
	err := s.network.hub.runIP(fmt.Sprintf("link set %s up", s.port))
	if s.cable != nil {
		err = errors.Join(err, s.cable.setCarrier(true))
	}
	return err
}

// blackholeMAC is an unused Ethernet address. Frames sent to it are dropped silently, as by a firewall.
const blackholeMAC = "02:77:00:00:ff:ff"

// dropTraffic silently drops everything sent to another machine. The reverse direction still works.
func (s *namespace) dropTraffic(to *namespace) error {
	return s.runIP(fmt.Sprintf("neigh replace %s lladdr %s dev eth0 nud permanent", to.address, blackholeMAC))
}

// restoreTraffic undoes dropTraffic.
func (s *namespace) restoreTraffic(to *namespace) error {
	mac := to.mac
	if s.network.routed {
		mac = routerMAC
	}
	return s.runIP(fmt.Sprintf("neigh replace %s lladdr %s dev eth0 nud reachable", to.address, mac))
}

// detachPort removes the port from the bridge. The link stays up, so the machine sees only timeouts.
func (s *namespace) detachPort() error {
	if s.network.routed {
		return errors.New("a routed network has no bridge to detach a machine from; cut its single links")
	}
	return s.network.hub.runIP(fmt.Sprintf("link set %s nomaster", s.port))
}

// attachPort undoes detachPort.
func (s *namespace) attachPort() error {
	return s.network.hub.runIP(fmt.Sprintf("link set %s master br0", s.port))
}

// Unplug pulls the host's network cable.
func (h *Host) Unplug() error { return h.space.setLinkDown() }

// Plug undoes Unplug.
func (h *Host) Plug() error { return h.space.setLinkUp() }

// CutToward drops traffic from this host to another, in that direction only.
func (h *Host) CutToward(other *Host) error { return h.space.dropTraffic(other.space) }

// StallReplication drops only what this host's database sends to another host, until resume is called.
func (h *Host) StallReplication(to *Host) (resume func() error, err error) {
	rule := fmt.Sprintf("to %s ipproto tcp sport %s blackhole", to.space.address, h.databasePort())
	boot := h.space.file.Load()
	resume = func() error {
		if h.space.file.Load() != boot {
			return nil // A reboot has removed the rule.
		}
		return h.space.runIP("rule del " + rule)
	}
	return resume, h.space.runIP("rule add " + rule)
}

// RestoreToward undoes CutToward.
func (h *Host) RestoreToward(other *Host) error { return h.space.restoreTraffic(other.space) }

// CutTowardNode drops traffic from this host to a node, in that direction only.
func (h *Host) CutTowardNode(n *Node) error { return h.space.dropTraffic(n.space) }

// RestoreTowardNode undoes CutTowardNode.
func (h *Host) RestoreTowardNode(n *Node) error { return h.space.restoreTraffic(n.space) }

// CutAll silently drops all traffic of this host while its link stays up, like a failed switch or a firewall.
func (h *Host) CutAll() error { return h.space.detachPort() }

// RestoreAll undoes CutAll, and no other cut.
func (h *Host) RestoreAll() error { return h.space.attachPort() }

// CutToward drops traffic from this node to a host, in that direction only.
func (n *Node) CutToward(h *Host) error { return n.space.dropTraffic(h.space) }

// RestoreToward undoes CutToward.
func (n *Node) RestoreToward(h *Host) error { return n.space.restoreTraffic(h.space) }
