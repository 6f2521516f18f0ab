package quorum

import (
	"errors"
	"net"
	"net/netip"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// The names of the files in the store.
const (
	listenerName   = "quorum-listener"
	connectionName = "quorum-connection"
	stateName      = "quorum-state"
)

// ClearStore closes the files of an earlier process, for an agent that no longer serves a cluster.
func ClearStore(store *systemd.Store) {
	for _, name := range []string{connectionName, listenerName, stateName} {
		if file := store.Take(name); file != nil {
			_ = file.Close()
			_ = store.Remove(name) // the next start tries again
		}
	}
}

// openFiles takes the previous process's files from the store, and creates what is missing.
func (s *Server) openFiles() error {
	address, err := netip.ParseAddrPort(s.options.Listen)
	if err != nil {
		return err
	}
	s.listener = takeListener(s.options.Store, net.TCPAddrFromAddrPort(address))
	if s.listener == nil {
		s.listener, err = net.ListenTCP("tcp", net.TCPAddrFromAddrPort(address))
		if err != nil {
			return err
		}
		s.unstored[listenerName] = s.listener
	}
	s.file = (&stateFile{File: s.options.Store.Take(stateName)})
	if s.file.File == nil {
		s.file.File, err = createMemoryFile(stateName)
		if err != nil {
			return errors.Join(err, s.listener.Close())
		}
		s.unstored[stateName] = s.file
	}
	// This process must not report while the store has a connection that it can neither serve nor end.
	s.client, err = takeClient(s.options.Store)
	if err != nil {
		return errors.Join(err, s.options.Store.Remove(connectionName), s.listener.Close(), s.file.Close())
	}
	return nil
}

// takeListener returns nil unless the store has a listener on that address.
func takeListener(store *systemd.Store, address net.Addr) *net.TCPListener {
	file := store.Take(listenerName)
	if file == nil {
		return nil
	}
	defer file.Close()
	listener, err := net.FileListener(file)
	if err != nil {
		return nil
	}
	if tcp, ok := listener.(*net.TCPListener); ok && tcp.Addr().String() == address.String() {
		return tcp
	}
	_ = listener.Close()
	return nil
}

// takeClient returns the store's connection, or nil.
func takeClient(store *systemd.Store) (*socket, error) {
	file := store.Take(connectionName)
	if file == nil {
		return nil, nil
	}
	defer file.Close()
	conn, err := net.FileConn(file)
	if err != nil {
		return nil, err
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil, errors.Join(errors.New("the stored connection is no TCP socket"), conn.Close())
	}
	return &socket{tcp}, nil
}

// resumeLocked continues the previous process's connection, if there is one. Without it, the saved vote is void.
func (s *Server) resumeLocked() {
	saved, err := s.file.load()
	s.state = state{Voter: vote.NewVoter(saved.Voter.View.Timeout, s.readClockLocked()), ConfTimeout: saved.ConfTimeout}
	s.latest = s.state.Voter.Report(s.readClockLocked())
	if s.client == nil {
		return
	}
	if err == nil {
		err = saved.catchUp(s.client, s.readClockLocked())
	}
	if err != nil {
		s.options.Logger.Warn("cannot resume the connection of corosync-qdevice, which will reconnect", "error", err)
		s.disconnectLocked(errClosed)
		return
	}
	s.state, s.latest = saved, saved.Voter.Report(s.readClockLocked())
	s.options.Logger.Info("resumed the connection of corosync-qdevice", describeVote(s.latest)...)
	s.serveLocked(s.client)
}

// catchUp brings a saved state to the socket's position.
func (st *state) catchUp(client *socket, now vote.Instant) error {
	at, err := client.readPosition()
	if err != nil {
		return err
	}
	if err := st.Stream.skipTo(at); err != nil {
		return err
	}
	if end, leased := st.Voter.Deadline(); leased && now >= end && len(st.Stream.Output) > 0 {
		return errors.New("an unsent message rests on a lease that has expired")
	}
	return nil
}

// storeFilesLocked passes new files to the store. The next commit retries a failure.
func (s *Server) storeFilesLocked() {
	s.storeErr = nil
	for name, file := range s.unstored {
		s.storeErr = s.options.Store.Put(name, file)
		if s.storeErr != nil {
			return
		}
		delete(s.unstored, name)
	}
}
