package lab

import (
	"errors"
	"fmt"
	"time"
)

// Line is the loss and delay of a link in each direction. The zero value is a perfect link.
type Line struct {
	Loss   float64       // share of packets that are lost, 0 to 1
	Delay  time.Duration // of each packet
	Jitter time.Duration // maximum deviation from Delay; packets may be reordered
}

// SetLine sets the loss and delay of the host's link. It needs Options.Lines.
func (h *Host) SetLine(l Line) error { return h.space.setLine(l) }

// SetLine sets the loss and delay of the node's link. It needs Options.Lines.
func (n *Node) SetLine(l Line) error { return n.space.setLine(l) }

func (s *namespace) setLine(l Line) error {
	if s == nil || s.cable == nil {
		return errors.New("set line: the cable is the kernel's; start the fleet with Options.Lines")
	}
	if l.Loss < 0 || l.Loss > 1 || l.Delay < 0 || l.Jitter < 0 {
		return fmt.Errorf("set line %+v: loss must be from 0 to 1, delay and jitter not below 0", l)
	}
	s.line = l
	return s.cable.setLine(l)
}

// layLine connects the machine with a user-space cable, because the kernel may lack netem. The previous loss and
// delay are kept.
func (s *namespace) layLine() error {
	hub := s.network.hub
	var err error
	if s.cable, err = newCable(s, hub, s.port); err != nil {
		return err
	}
	err = s.runIP("link set eth0 address "+s.mac, fmt.Sprintf("link set eth0 txqueuelen %d", lineQueue),
		fmt.Sprintf("addr add %s/16 dev eth0", s.address), "link set eth0 up")
	if err != nil {
		return err
	}
	if err := hub.runIP(fmt.Sprintf("link set %s txqueuelen %d", s.port, lineQueue)); err != nil {
		return err
	}
	s.cable.site.Store(s.site)
	return s.cable.setLine(s.line)
}

// lineQueue is the kernel's queue length for the cable, in packets. A full queue drops packets, which a healthy
// link must not do.
const lineQueue = 4000
