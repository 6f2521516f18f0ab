package lab

import (
	"context"
	"errors"
	"net"
	"net/netip"
)

// Machine is a network namespace on the fleet's network. What runs there is up to the caller.
type Machine struct{ space *namespace }

// NewMachine adds a machine. It is removed with the fleet.
func (f *Fleet) NewMachine(name string) (Machine, error) {
	m, err := f.NewClientMachine(name)
	if err != nil {
		return Machine{}, err
	}
	return Machine(*m), nil
}

// Machine returns the node's machine. It needs [Options.Namespaces].
func (n *Node) Machine() Machine { return Machine{n.space} }

// Address returns the address of eth0.
func (m Machine) Address() netip.Addr { return m.space.address }

// AddAddress gives eth0 a further address, which it also has after a power cut.
func (m Machine) AddAddress(alias netip.Prefix) error {
	m.space.aliases = append(m.space.aliases, alias)
	return m.space.addAlias(alias)
}

// Do runs a function on the machine. The processes that it starts stay there.
func (m Machine) Do(do func() error) error { return m.space.runInside(do) }

// Dial connects from the machine.
func (m Machine) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return m.space.dial(ctx, network, address)
}

// CutToward silently drops traffic to another machine, in that direction only.
func (m Machine) CutToward(other Machine) error { return m.space.dropTraffic(other.space) }

// RestoreToward undoes CutToward.
func (m Machine) RestoreToward(other Machine) error { return m.space.restoreTraffic(other.space) }

// CutAll silently drops all traffic of the machine.
func (m Machine) CutAll() error { return m.space.detachPort() }

// RestoreAll undoes CutAll, and no other cut.
func (m Machine) RestoreAll() error { return m.space.attachPort() }

// SetLine degrades the machine's link. It needs [Options.Lines].
func (m Machine) SetLine(l Line) error { return m.space.setLine(l) }

// Reset kills the machine's processes and replaces its network stack, which ends its connections and its own cuts.
func (m Machine) Reset() error { return errors.Join(m.space.powerOff(), m.space.powerOn()) }

// Outside returns the machine of witnessctl and the outside clients. It needs [Options.Namespaces].
func (f *Fleet) Outside() Machine { return Machine{f.outside} }
