package tickle

import "github.com/witnessd/witnessd/agent/internal/sockdiag"

// List returns this host's connections, as selected by [Service.Select].
func (s Service) List() ([]Connection, error) {
	kernel, err := sockdiag.Open(0)
	if err != nil {
		return nil, err
	}
	defer kernel.Close()
	var all []Connection
	for _, port := range s.Ports {
		sockets, err := kernel.List(port)
		if err != nil {
			return nil, err
		}
		for _, socket := range sockets {
			all = append(all, Connection{Server: socket.Local, Client: socket.Remote})
		}
	}
	return s.Select(all), nil
}
