package lab

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Site is a group of machines. Traffic between sites is delayed.
type Site struct {
	Nodes []*Node
	Hosts []*Host
	// Away is the one-way delay to the midpoint between the sites, so the round-trip time between two sites is
	// twice the sum of their delays.
	Away time.Duration
}

// site describes the site of a cable's machine.
type site struct {
	away     time.Duration
	near     map[[6]byte]bool // by Ethernet address
	isolated atomic.Bool
}

// Spread assigns machines to sites. Outside clients have no delay to any site. It needs Options.Lines.
func (f *Fleet) Spread(sites ...Site) error {
	for _, one := range sites {
		if err := assignSite(one.Away, f.outside, one.listMachines()...); err != nil {
			return fmt.Errorf("assign machines to a site: %w", err)
		}
	}
	return nil
}

func (s Site) listMachines() []*namespace {
	var list []*namespace
	for _, n := range s.Nodes {
		list = append(list, n.space)
	}
	for _, h := range s.Hosts {
		list = append(list, h.space)
	}
	return list
}

// Cut drops all traffic between two sites. Other sites still reach both.
func (s Site) Cut(other Site) error { return s.forEachLink(other, (*namespace).dropTraffic) }

// Restore undoes Cut.
func (s Site) Restore(other Site) error { return s.forEachLink(other, (*namespace).restoreTraffic) }

// SetIsolated drops all traffic between this site and the others, or ends that. Unlike Cut, it outlasts a reboot.
// Outside clients still reach the site. It needs Spread.
func (s Site) SetIsolated(isolated bool) { s.listMachines()[0].site.isolated.Store(isolated) }

// Kill cuts the power of the site's hosts and kills its nodes.
func (s Site) Kill() {
	var all sync.WaitGroup
	for _, h := range s.Hosts {
		all.Go(h.Kill)
	}
	for _, n := range s.Nodes {
		all.Go(n.Kill)
	}
	all.Wait()
}

// Start starts the site's machines that are off.
func (s Site) Start() error {
	var errs []error
	for _, n := range s.Nodes {
		if n.Ended() {
			errs = append(errs, n.Start())
		}
	}
	for _, h := range s.Hosts {
		if h.poweredOff {
			errs = append(errs, h.Start())
		}
	}
	return errors.Join(errs...)
}

func (s Site) forEachLink(other Site, do func(from, to *namespace) error) error {
	var errs []error
	for _, a := range s.listMachines() {
		for _, b := range other.listMachines() {
			errs = append(errs, do(a, b), do(b, a))
		}
	}
	return errors.Join(errs...)
}

// assignSite puts machines at one site. Traffic with guest is not delayed, and guest's own site is unchanged.
func assignSite(away time.Duration, guest *namespace, machines ...*namespace) error {
	s := &site{away: away, near: make(map[[6]byte]bool)}
	for _, p := range append(machines, guest) {
		if p == nil || p != guest && p.cable == nil {
			return errors.New("a cable cannot delay: start the fleet with Options.Lines")
		}
		mac, err := net.ParseMAC(p.mac)
		if err != nil {
			return err
		}
		s.near[[6]byte(mac)] = true
	}
	for _, p := range machines {
		p.site = s
		p.cable.site.Store(s)
	}
	return nil
}

// frameHeader is the size of the header that the kernel puts before each Ethernet frame.
const frameHeader = 10

// frameDelay returns how much longer a frame takes because it leaves the site or comes from elsewhere.
func (s *site) frameDelay(frame []byte) time.Duration {
	if s == nil || len(frame) < frameHeader+12 {
		return 0
	}
	to, from := [6]byte(frame[frameHeader:]), [6]byte(frame[frameHeader+6:])
	if s.near[to] && s.near[from] {
		return 0
	}
	return s.away
}

// dropsFrame reports whether a frame crosses the border of an isolated site. The site's own broadcasts pass, because
// its machines need ARP to find each other.
func (s *site) dropsFrame(frame []byte) bool {
	if s == nil || !s.isolated.Load() || len(frame) < frameHeader+12 {
		return false
	}
	to, from := [6]byte(frame[frameHeader:]), [6]byte(frame[frameHeader+6:])
	broadcast := to[0]&1 != 0
	return !s.near[from] || !s.near[to] && !broadcast
}
