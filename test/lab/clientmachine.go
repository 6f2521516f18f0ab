package lab

import "errors"

// ClientMachine is a network namespace on the fleet's network, with its own kernel settings for TCP.
type ClientMachine struct{ space *namespace }

// NewClientMachine adds a machine for client programs. It is removed with the fleet.
func (f *Fleet) NewClientMachine(name string) (*ClientMachine, error) {
	if f.network == nil {
		return nil, errors.New("a client machine needs a fleet with namespaces")
	}
	space, err := f.network.addMachine(name)
	if err != nil {
		return nil, err
	}
	return &ClientMachine{space}, nil
}

// Do runs a function on the machine. The processes that it starts stay there.
func (m *ClientMachine) Do(do func() error) error { return m.space.runInside(do) }
