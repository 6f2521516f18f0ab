package fleet

import (
	"errors"
	"fmt"
	"net"
	"time"
)

// Site is a group of machines. Traffic between sites is delayed.
type Site struct {
	Nodes []*Node
	Hosts []*Host
	// Away is how long a packet takes from here to the middle between the sites, so a round trip between two sites takes
	// twice the sum of theirs.
	Away time.Duration
}

// site is what a cable knows of its machine's.
type site struct {
	away time.Duration
	near map[[6]byte]bool // by Ethernet address
}

// Spread puts machines at sites. Clients that live on no host are near everybody. It needs Options.Lines.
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

// Cut drops what two sites send to each other. Others reach both.
func (s Site) Cut(other Site) error { return s.forEachLink(other, (*namespace).dropTraffic) }

// Restore undoes Cut.
func (s Site) Restore(other Site) error { return s.forEachLink(other, (*namespace).restoreTraffic) }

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

// frameHeader is what the kernel puts before an Ethernet frame that it hands over.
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
