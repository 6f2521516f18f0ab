package systemd

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
)

// socketPrefix starts the name of every file that Sockets stores.
const socketPrefix = "witness-agent-socket-"

// reservedFiles is the part of the store that a cluster node needs for its vote.
const reservedFiles = 3

// Sockets keeps listeners open while the agent restarts, so that clients queue instead of being refused. Each
// listener may have one further file with its established sessions.
//
// The files are out of the store from OpenSockets until KeepListeners. An agent that cannot start therefore closes
// them, and leaves no client waiting while systemd retries.
type Sockets struct {
	store     *Store
	names     []string // of all files that may be stored
	inherited map[string]*os.File
	listeners map[string]syscall.Conn
}

// nameFiles hashes the address, because systemd allows no colon in a name.
func nameFiles(address string) (listener, sessions string) {
	listener = fmt.Sprintf("%s%.8x", socketPrefix, sha256.Sum256([]byte(address)))
	return listener, listener + "-sessions"
}

// OpenSockets takes the previous process's sockets for the given listen addresses, and closes its others.
func OpenSockets(store *Store, addresses ...string) *Sockets {
	s := &Sockets{store: store, inherited: map[string]*os.File{}, listeners: map[string]syscall.Conn{}}
	for _, address := range addresses {
		listener, sessions := nameFiles(address)
		s.names = append(s.names, listener, sessions)
	}
	for name := range store.inherited {
		if !strings.HasPrefix(name, socketPrefix) {
			continue
		}
		_ = store.Remove(name) // Put and the next start try again
		if file := store.Take(name); slices.Contains(s.names, name) {
			s.inherited[name] = file
		} else {
			shutDownSocket(file)
			_ = file.Close()
		}
	}
	return s
}

// Listen returns the previous process's listener for an address, or else a new one from listen.
func (s *Sockets) Listen(address string, listen func(string) (net.Listener, error)) (l net.Listener, err error) {
	name, _ := nameFiles(address)
	if file := s.inherited[name]; file != nil {
		defer file.Close()
		l, err = net.FileListener(file)
	} else {
		l, err = listen(address)
	}
	if conn, ok := l.(syscall.Conn); ok {
		s.listeners[name] = conn
	}
	return l, err
}

// InheritedSessions returns the file that the previous process passed to KeepSessions, or nil. The caller closes it.
func (s *Sockets) InheritedSessions(address string) *os.File {
	_, name := nameFiles(address)
	return s.inherited[name]
}

// CheckStore returns why no socket can be kept, or nil.
func (s *Sockets) CheckStore() error {
	if s.store.socket == "" {
		return ErrNoStore
	}
	if need := reservedFiles + len(s.names); s.store.capacity < need {
		return fmt.Errorf("systemd's file descriptor store is too small: set FileDescriptorStoreMax and FDSTORE to %d "+
			"in the agent's unit", need)
	}
	return nil
}

// KeepListeners stores the listeners. Call it once the agent has started.
func (s *Sockets) KeepListeners() error {
	err := s.CheckStore()
	if err != nil {
		return err
	}
	for name, listener := range s.listeners {
		err = errors.Join(err, s.store.Put(name, listener))
	}
	return err
}

// KeepSessions stores a copy of a file for the next process. It is safe for concurrent use.
func (s *Sockets) KeepSessions(address string, file *os.File) error {
	_, name := nameFiles(address)
	return s.store.Put(name, file)
}

// Close leaves the sockets in the store if keep is set and the next process can take them, and otherwise removes them.
func (s *Sockets) Close(keep bool) {
	if s.CheckStore() != nil || (keep && takesSockets(os.Args[0])) {
		return
	}
	for _, name := range s.names {
		_ = s.store.Remove(name) // the next start tries again
	}
}

// takesSockets reports whether the installed program knows the names of the stored sockets. After a downgrade it may
// not. It would then find its ports in use and never start. Running it to ask would take too much of the lease.
func takesSockets(program string) bool {
	path, err := exec.LookPath(program)
	if err != nil {
		return false
	}
	installed, _ := os.Stat(path)
	if running, _ := os.Stat("/proc/self/exe"); os.SameFile(installed, running) {
		return true
	}
	content, err := os.ReadFile(path)
	return err == nil && bytes.Contains(content, []byte(socketPrefix))
}
