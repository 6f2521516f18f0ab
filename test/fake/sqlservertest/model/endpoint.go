package model

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
)

// This file implements the mirroring endpoint: creating, starting, stopping and dropping it, and who may connect to it.

// isPrepared reports whether the instance was started with an endpoint. Such an instance is fully set up for
// replication; any other behaves like a new installation.
func (i *Instance) isPrepared() bool { return i.options.Endpoint != "" }

// Catalog returns what the instance keeps in master. It is for package sqlservertest.
func (i *Instance) Catalog() *MasterStore { return i.catalog }

func (i *Instance) openCatalog() (err error) {
	if i.catalog, err = OpenMaster(i.filePath("catalog.json")); err != nil {
		return err
	}
	return i.catalog.Update(func(c *MasterState) error {
		c.Install(i.options.Login)
		if i.isPrepared() {
			c.Prepare()
		}
		return nil
	})
}

// openEndpoint listens, so that the address is known, and closes again if the endpoint is stopped.
func (i *Instance) openEndpoint(e *Endpoint) error {
	if e == nil {
		return nil
	}
	at := i.options.Endpoint
	if e.Port != 0 {
		at = net.JoinHostPort(i.options.Host, strconv.Itoa(e.Port))
	}
	if at == "" {
		return nil
	}
	listener, err := net.Listen("tcp", at)
	if err != nil {
		return fmt.Errorf("opening the mirroring endpoint of %s: %w", i.options.Name, err)
	}
	if e.Port == 0 {
		at = listener.Addr().String()
	}
	i.setAddress(at) // keep the host name, because peers identify the endpoint by it
	if i.stopped {
		return listener.Close()
	}
	i.listener = listener
	go i.acceptLoop(listener)
	return nil
}

func (i *Instance) setAddress(bound string) {
	i.mutex.Lock()
	defer i.mutex.Unlock()
	i.bound, i.advertise = bound, parseEndpoint(bound)
}

// EndpointAddress returns host:port by which other instances name this one; "" without an endpoint.
func (i *Instance) EndpointAddress() string {
	i.mutex.Lock()
	defer i.mutex.Unlock()
	return i.advertise
}

func (i *Instance) endpointRole() string {
	if e := i.catalog.State().Endpoint; e != nil {
		return cmp.Or(e.Role, i.options.EndpointRole)
	}
	return i.options.EndpointRole
}

// credential returns what this endpoint presents to a peer. It may be called outside the loop.
func (i *Instance) credential() string { return i.catalog.State().Credential() }

// admitsPeer reports whether a peer with that credential may connect.
func (i *Instance) admitsPeer(credential string) bool {
	return i.catalog.State().Admits(credential, i.options.Platform == "Windows")
}

// EndpointState returns the row of sys.database_mirroring_endpoints; role "" without an endpoint.
func (i *Instance) EndpointState() (role, state string, port int) {
	i.runInLoop(func() {
		if i.bound == "" {
			return
		}
		role, state = i.endpointRole(), "STARTED"
		if i.stopped {
			state = "STOPPED"
		}
		if _, number, err := net.SplitHostPort(i.bound); err == nil {
			port, _ = strconv.Atoi(number)
		}
	})
	return role, state, port
}

// CreateEndpoint creates and starts the mirroring endpoint. It is for package sqlservertest.
func (i *Instance) CreateEndpoint(e Endpoint) error {
	return i.callInLoop(func() error {
		if i.bound != "" {
			return userError(7862, "An endpoint of the requested type already exists. Only one endpoint of this type is "+
				"supported. Use ALTER ENDPOINT or DROP the existing endpoint and execute the CREATE ENDPOINT statement.")
		}
		i.stopped = false
		if err := i.openEndpoint(&e); err != nil {
			return userError(9692, "The Database Mirroring endpoint cannot listen on port %d because it is in use by another "+
				"process.", e.Port)
		}
		return errors.Join(i.saveState(), i.catalog.Update(func(c *MasterState) error {
			c.Endpoint = &e
			return nil
		}))
	})
}

// DropEndpoint removes the mirroring endpoint and its links.
func (i *Instance) DropEndpoint() error {
	return i.callInLoop(func() error {
		if err := i.alterEndpoint(false); err != nil {
			return err
		}
		i.setAddress("")
		return i.catalog.Update(func(c *MasterState) error {
			c.Endpoint = nil
			return nil
		})
	})
}

// AlterEndpoint starts or stops the mirroring endpoint, and saves its state. A stopped endpoint has no links.
func (i *Instance) AlterEndpoint(_ context.Context, started bool) error {
	var err error
	if !i.runInLoop(func() { err = i.alterEndpoint(started) }) {
		return errDown()
	}
	return err
}

func (i *Instance) alterEndpoint(started bool) error {
	if i.bound == "" {
		return userError(7872, "There is no mirroring endpoint.")
	}
	if i.stopped == !started {
		return nil
	}
	i.stopped = !started
	if err := i.saveState(); err != nil {
		return err
	}
	if started {
		return i.listen()
	}
	err := i.listener.Close()
	i.listener = nil
	for _, l := range i.links {
		i.closeLink(l)
	}
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
