package vip

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ndp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// hostNetwork implements network for this host. name is the interface to use; empty: choose by subnet.
type hostNetwork struct{ name string }

func (n hostNetwork) findAddress(address netip.Prefix) (binding, error) {
	p := binding{address: address}
	all, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	for range 3 { // an interrupted dump may have missed the address
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
		all, err = netlink.AddrList(nil, netlink.FAMILY_ALL)
	}
	if err != nil {
		return p, fmt.Errorf("read the addresses of this host: %w", err)
	}
	index := 0
	longest := -1
	lengths := map[int][]int{} // of the subnets that contain the address, by interface
	for _, a := range all {
		ip, _ := netip.AddrFromSlice(a.IP)
		bits, _ := a.Mask.Size()
		subnet := netip.PrefixFrom(ip.Unmap(), bits)
		if subnet.Addr() == address.Addr() {
			p.address = subnet
			p.present = true
			p.permanent = uint32(a.ValidLft) == forever
			p.dynamic = !p.permanent && a.PreferedLft > 0
			index = a.LinkIndex
			break
		}
		if !subnet.Contains(address.Addr()) {
			continue
		}
		lengths[a.LinkIndex] = append(lengths[a.LinkIndex], bits)
		if n.name == "" && bits > longest {
			index = a.LinkIndex
			longest = bits
		}
	}
	var link *net.Interface
	switch {
	case index != 0:
		link, err = net.InterfaceByIndex(index)
	case n.name != "":
		link, err = net.InterfaceByName(n.name)
	default:
		return p, fmt.Errorf("no interface of this host has a subnet with %v: name one in vip.interface", address.Addr())
	}
	if err != nil {
		return p, fmt.Errorf("find the interface for %v (vip.interface %q): %w", address.Addr(), n.name, err)
	}
	// A prefix other than that of the interface's subnet would add a route, whose source is the virtual address.
	if own := lengths[link.Index]; !p.present && len(own) > 0 && !slices.Contains(own, address.Bits()) {
		p.address = netip.PrefixFrom(address.Addr(), address.Addr().BitLen())
	}
	p.link = *link
	return p, nil
}

// forever is the kernel's lifetime value for a permanent address.
const forever = 1<<32 - 1

// putAddress sets a preferred lifetime of zero, so the address accepts connections but is not chosen as an
// IPv6 source. IPv6 duplicate address detection is skipped, because probeOwner has done it.
func (hostNetwork) putAddress(p binding, life time.Duration) error {
	return netlink.AddrReplace(p.device(), &netlink.Addr{
		IPNet: p.ipNet(), ValidLft: int(life / time.Second), Flags: unix.IFA_F_NODAD,
	})
}

func (hostNetwork) watchRemovals(quit <-chan struct{}, lost func()) error {
	changes := make(chan netlink.AddrUpdate)
	if err := netlink.AddrSubscribe(changes, quit); err != nil {
		return err
	}
	go func() {
		for c := range changes { // closed after quit
			if !c.NewAddr {
				lost()
			}
		}
	}()
	return nil
}

func (hostNetwork) removeAddress(p binding) error {
	err := netlink.AddrDel(p.device(), &netlink.Addr{IPNet: p.ipNet()})
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return nil // it has just expired
	}
	return err
}

func (p binding) device() netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: p.link.Index}}
}

func (p binding) ipNet() *net.IPNet {
	return &net.IPNet{IP: p.address.Addr().AsSlice(), Mask: net.CIDRMask(p.address.Bits(), p.address.Addr().BitLen())}
}

const (
	// probeAttempts is the number of probes, because one may be lost.
	probeAttempts = 2
	// probeTimeout bounds the wait for a reply. An owner on the same network replies within a millisecond.
	probeTimeout = 50 * time.Millisecond
)

func (hostNetwork) probeOwner(p binding) (net.HardwareAddr, error) {
	if !p.hasNeighbors() {
		return nil, nil
	}
	question := askARP
	if p.address.Addr().Is6() {
		question = askND
	}
	for range probeAttempts {
		other, err := question(p)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return other, err
		}
	}
	return nil, nil
}

// hasNeighbors is false for tunnels and the loopback interface.
func (p binding) hasNeighbors() bool {
	return len(p.link.HardwareAddr) > 0 && p.link.Flags&net.FlagLoopback == 0
}

func askARP(p binding) (net.HardwareAddr, error) {
	c, err := arp.Dial(&p.link)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if err := c.SetDeadline(clock.Now().Add(probeTimeout)); err != nil {
		return nil, err
	}
	return c.Resolve(p.address.Addr())
}

func askND(p binding) (net.HardwareAddr, error) {
	c, _, err := ndp.Listen(&p.link, ndp.LinkLocal)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	group, err := ndp.SolicitedNodeMulticast(p.address.Addr())
	if err != nil {
		return nil, err
	}
	if err := c.SetDeadline(clock.Now().Add(probeTimeout)); err != nil {
		return nil, err
	}
	question := &ndp.NeighborSolicitation{
		TargetAddress: p.address.Addr(),
		Options:       []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: p.link.HardwareAddr}},
	}
	if err := c.WriteTo(question, nil, group); err != nil {
		return nil, err
	}
	for {
		message, _, _, err := c.ReadFrom()
		if err != nil {
			return nil, err
		}
		answer, ok := message.(*ndp.NeighborAdvertisement)
		if !ok || answer.TargetAddress != p.address.Addr() {
			continue
		}
		for _, o := range answer.Options {
			if at, ok := o.(*ndp.LinkLayerAddress); ok {
				return at.Addr, nil
			}
		}
		return net.HardwareAddr{}, nil // the reply has no link-layer address
	}
}

func (hostNetwork) announceAddress(p binding) error {
	switch {
	case !p.hasNeighbors():
		return nil
	case p.address.Addr().Is6():
		return announceND(p)
	}
	return announceARP(p)
}

// announceARP sends a gratuitous ARP request, from which neighbors learn the address's new owner.
func announceARP(p binding) error {
	c, err := arp.Dial(&p.link)
	if err != nil {
		return err
	}
	defer c.Close()
	everybody := net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	ip := p.address.Addr()
	packet, err := arp.NewPacket(arp.OperationRequest, p.link.HardwareAddr, ip, everybody, ip)
	if err != nil {
		return err
	}
	return c.WriteTo(packet, everybody)
}

// announceND sends an unsolicited neighbor advertisement that overrides cached entries.
func announceND(p binding) error {
	c, _, err := ndp.Listen(&p.link, ndp.Addr(p.address.Addr().String()))
	if err != nil {
		return err
	}
	defer c.Close()
	return c.WriteTo(&ndp.NeighborAdvertisement{
		Override: true, TargetAddress: p.address.Addr(),
		Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: p.link.HardwareAddr}},
	}, nil, netip.IPv6LinkLocalAllNodes())
}
