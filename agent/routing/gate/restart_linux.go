package gate

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// suspendRelays takes the relays out of a stopping loop, if the gate keeps its sessions. It leaves those whose route
// has ended or whose answers are withheld.
func (l *loop) suspendRelays() {
	if l.gate.o.KeepSessions == nil {
		return
	}
	for n := range l.all {
		if !n.route.isOpen(l.gate.o.Clock) || n.route.withheld.Load().covers(n.relay) {
			continue
		}
		if s, ok := n.suspend(); ok {
			l.close(n, finished)
			l.gate.addSuspended(s)
		}
	}
}

// suspend moves the relay's sockets and unwritten data to a session. If that fails, the relay must be reset.
func (n *loopRelay) suspend() (s session, ok bool) {
	s.Partner = n.route.partner
	s.SeenAs = n.seenAs
	for end := range n.flows {
		f := &n.flows[end]
		piped := make([]byte, f.piped)
		if f.piped > 0 {
			if got, _ := readNow(f.pipe.out, piped); got != f.piped {
				return session{}, false
			}
		}
		s.Pending[end] = slices.Concat(f.rest, piped)
		s.Shut[end] = f.shut
	}
	for end := range n.ends {
		s.Sockets[end] = n.ends[end].fd
		n.ends[end].fd = -1
	}
	return s, true
}

// resumeSessionLocked hands a session to a loop.
func (g *Gate) resumeSessionLocked(s session) {
	n := newLoopRelay(&relay{route: g.active, seenAs: s.SeenAs}, s.Sockets[clientEnd], s.Sockets[serverEnd])
	for end, fd := range s.Sockets {
		n.flows[end] = flow{rest: s.Pending[end], ended: s.Shut[end], shut: s.Shut[end]}
		_ = unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{}) // undoes reset
	}
	g.relayCounts[g.active.destination()].Add(1)
	g.carriers[g.next.Add(1)%uint64(g.o.Threads)].(*loop).sendCommand(command{relay: n})
}

// reset closes this process's descriptors. The connections are reset once no other copy is left.
func (s session) reset() {
	for _, fd := range s.Sockets {
		resetSocket(fd)
	}
}

// passSessions gives the suspended sessions to Options.KeepSessions.
func (g *Gate) passSessions() error {
	if g.o.KeepSessions == nil {
		g.DropSessions()
		return nil
	}
	state := g.takeState()
	file, err := packState(state)
	for _, s := range state.Sessions {
		s.reset()
		g.clients.Add(-1)
	}
	if err != nil {
		return err
	}
	defer file.Close()
	return g.o.KeepSessions(file)
}

// maxRights is the kernel's limit for the descriptors in one message (SCM_MAX_FD).
const maxRights = 253

// packState returns a Unix socket whose unread messages carry a memory file with the state, and then the sessions'
// sockets. So one descriptor holds any number of sessions. Reading consumes them, so that no second process can
// repeat their pending data.
func packState(state savedState) (*os.File, error) {
	fd, err := unix.MemfdCreate("gate-state", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create a memory file: %w", err)
	}
	memory := os.NewFile(uintptr(fd), "gate-state")
	defer memory.Close()
	if err := json.NewEncoder(memory).Encode(state); err != nil {
		return nil, err
	}
	fds := []int{fd}
	for _, s := range state.Sessions {
		fds = append(fds, s.Sockets[:]...)
	}
	queue, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("create a socket pair: %w", err)
	}
	defer func() { _ = unix.Close(queue[1]) }()
	for batch := range slices.Chunk(fds, maxRights) {
		if err := unix.Sendmsg(queue[1], []byte{0}, unix.UnixRights(batch...), nil, unix.MSG_DONTWAIT); err != nil {
			_ = unix.Close(queue[0])
			return nil, fmt.Errorf("queue %d descriptors: %w", len(fds), err)
		}
	}
	return os.NewFile(uintptr(queue[0]), "gate-sessions"), nil
}

// unpackState reverses packState. It returns all sessions or none, because one missing descriptor would connect
// clients to the sessions of others.
func unpackState(queue *os.File) (state savedState, err error) {
	fds := receiveDescriptors(queue)
	if len(fds) == 0 {
		return state, io.ErrUnexpectedEOF
	}
	memory := os.NewFile(uintptr(fds[0]), "gate-state")
	sockets := fds[1:]
	defer memory.Close()
	err = json.NewDecoder(io.NewSectionReader(memory, 0, math.MaxInt64)).Decode(&state)
	if err == nil && len(sockets) != 2*len(state.Sessions) {
		err = fmt.Errorf("received %d sockets for %d sessions", len(sockets), len(state.Sessions))
	}
	if err != nil {
		for _, fd := range sockets {
			resetSocket(fd)
		}
		return savedState{}, err
	}
	for i := range state.Sessions {
		state.Sessions[i].Sockets = [2]int(sockets[2*i:])
	}
	return state, nil
}

// receiveDescriptors reads a socket's messages up to its end or the first error.
func receiveDescriptors(queue *os.File) (fds []int) {
	control := make([]byte, unix.CmsgSpace(4*maxRights))
	for {
		n, size, _, _, err := unix.Recvmsg(int(queue.Fd()), []byte{0}, control, unix.MSG_DONTWAIT|unix.MSG_CMSG_CLOEXEC)
		if err != nil || n == 0 {
			return fds
		}
		messages, _ := unix.ParseSocketControlMessage(control[:size]) // the kernel wrote them
		for _, m := range messages {
			batch, _ := unix.ParseUnixRights(&m)
			fds = append(fds, batch...)
		}
	}
}
