package systemd

import (
	"errors"
	"os"
	"syscall"
)

// ErrNoStore means that no service manager keeps file descriptors for this process.
var ErrNoStore = errors.New("the agent was started without systemd's file descriptor store")

// Store is the unit's file descriptor store, which keeps files open while the agent restarts. systemd empties it when
// the unit is stopped. Only Put and Remove are safe for concurrent use. The zero value keeps nothing.
type Store struct {
	socket    string // systemd's notification socket; empty: there is no store
	capacity  int    // in descriptors
	inherited map[string]*os.File
}

// Take returns the file that an earlier process has stored under a name, or nil. The caller closes it; the store keeps
// its own copy.
func (s *Store) Take(name string) *os.File {
	file := s.inherited[name]
	delete(s.inherited, name)
	return file
}

// Put stores a copy of a file, in place of any other of that name. It never blocks.
func (s *Store) Put(name string, file syscall.Conn) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	if err := s.Remove(name); err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) { err = s.notify("FDSTORE=1\nFDNAME="+name+"\nFDPOLL=0", int(fd)) })
	return errors.Join(closed, err)
}

// Remove closes the store's copy of a file. It never blocks.
func (s *Store) Remove(name string) error { return s.notify("FDSTOREREMOVE=1\nFDNAME=" + name) }
