package kv

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
)

// Options holds a server's data directory and addresses.
type Options struct {
	Dir    string
	Listen string // for clients and mirrors
	Socket string // for orders
	Logger *slog.Logger
}

// server is the state of a running demodb.
type server struct {
	Options
	ctx    context.Context
	cancel context.CancelCauseFunc

	ordering sync.Mutex // one order at a time
	unfollow func()     // stops replication and waits for it; nil if not replicating

	mu      sync.Mutex
	changed chan struct{} // closed when a field below changes
	log     *changeLog    // nil: there is no data
	primary bool
	held    bool // commits wait for the receiver
	drains  bool // writes are rejected
	// receiver is the mirror that commits are held for, and mirrors are all that are connected.
	receiver string
	mirrors  map[string]*mirror
	upstream Upstream
	delayed  *changeLog // what readers of a delayed replica see; nil until one has read
	aside    string     // the log that the running full copy replaces; empty: none was kept
	saved    Saved
}

// Run serves until ctx is done or a fatal error occurs.
func Run(ctx context.Context, o Options) error {
	st, err := Inspect(o.Dir)
	if err != nil {
		return err
	}
	if _, err := SendOrder(ctx, o.Socket, Order{}); err == nil {
		return fmt.Errorf("another server runs on %s", o.Dir)
	}
	_ = os.Remove(o.Socket) // of a server that was killed
	orders, err := net.Listen("unix", o.Socket)
	if err != nil {
		return fmt.Errorf("listen on the admin socket: %w", err)
	}
	defer orders.Close()
	clients, err := net.Listen("tcp", o.Listen)
	if err != nil {
		return fmt.Errorf("listen for clients: %w", err)
	}
	defer clients.Close()
	s := &server{Options: o, changed: make(chan struct{}), mirrors: map[string]*mirror{}}
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	defer s.cancel(nil)
	if st.Data == DataPresent {
		s.log, err = openLog(filepath.Join(o.Dir, logFile), os.O_RDWR)
		if err != nil {
			return err
		}
	}
	go s.acceptLoop(orders, s.serveAdmin)
	go s.acceptLoop(clients, s.serveClient)
	o.Logger.InfoContext(ctx, "started as a mirror", "dir", o.Dir, "listen", o.Listen, "data", st.Data)
	<-s.ctx.Done()
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(s.ctx)
}

func (s *server) acceptLoop(l net.Listener, serve func(net.Conn)) {
	for {
		conn, err := l.Accept()
		if err != nil {
			s.cancel(fmt.Errorf("accept connections: %w", err))
			return
		}
		if tcp, ok := conn.(*net.TCPConn); ok {
			// Make the kernel discard unsent data when the process is killed, so that no response arrives after a
			// fence.
			_ = tcp.SetLinger(0)
		}
		go func() {
			defer conn.Close()
			serve(conn)
		}()
	}
}

// updateState runs do under mu and wakes all waiters.
func (s *server) updateState(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
	close(s.changed)
	s.changed = make(chan struct{})
}

// waitUntil waits for a condition, which it evaluates under mu after each state change.
func (s *server) waitUntil(ctx context.Context, ok func() bool) error {
	for {
		s.mu.Lock()
		done := ok()
		changed := s.changed
		s.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// writeLogLocked appends complete lines. An error stops the server, because the file's content is then unknown.
func (s *server) writeLogLocked(log *changeLog, lines []byte) error {
	err := log.appendLines(lines)
	if err != nil {
		err = fmt.Errorf("write to the log: %w", err)
		s.cancel(err)
	}
	return err
}

var errReadOnly = errors.New("readonly this is no primary that takes writes")

// setKey returns once the change is committed.
func (s *server) setKey(key, value string) error {
	end := int64(0)
	err := errReadOnly
	s.updateState(func() {
		if s.primary && !s.drains {
			lines := lineSet + " " + key + " " + value + "\n"
			if s.log.dated {
				lines = timeLine() + lines
			}
			err = s.writeLogLocked(s.log, []byte(lines))
			end = s.log.end
		}
	})
	if err != nil {
		return err
	}
	if err := s.waitUntil(s.ctx, func() bool { return !s.held || s.mirrorOffsetLocked() >= end }); err != nil {
		return fmt.Errorf("unknown the write may or may not survive: %w", err)
	}
	return nil
}

// mirrorOffsetLocked returns the receiver's flushed offset, or -1 if it is disconnected.
func (s *server) mirrorOffsetLocked() int64 {
	if m := s.mirrors[s.receiver]; m != nil {
		return m.end
	}
	return -1
}
