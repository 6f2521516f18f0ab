// Package quorum serves corosync-qdevice, the client, on loopback. It connects the protocol (package qnet) to the
// [vote.Voter], and makes no decisions.
//
// # What it promises
//
//   - Only root can connect, and a second client never displaces the first.
//   - An echo request is answered without waiting for the agent's loop, its log, a disk or the witness, but only after
//     an expired vote has been withdrawn.
//   - With a file descriptor store, the next process continues on the same connection, wherever this one is killed. If
//     it cannot prove that the saved state belongs to that point of the stream, it closes the connection.
//
// # What it does not promise
//
//   - That the vote survives a restart without a store, or one that takes longer than an echo interval.
package quorum

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/quorum/qnet"
	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/systemd"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	// tickInterval bounds how late a report changes by the mere passing of time. A lease expires punctually.
	tickInterval     = 100 * time.Millisecond
	acceptRetryDelay = 100 * time.Millisecond
	// maxUnanswered is the number of reports whose answers are still accepted.
	maxUnanswered = 64
)

// Options configures a [Server].
type Options struct {
	Listen       string
	CorosyncConf string
	JoinFile     string   // holds the join request of `witness-agent cluster join`, while that waits for the partner
	Place        []string // the host's topology labels
	UserID       uint32   // the only user who may connect; only tests set it

	Store  *systemd.Store
	Clock  func() vote.Instant
	Alarm  clock.Alarm[vote.Instant]
	Logger *slog.Logger
	// HostWarnings returns further warnings for the reports. It is called on a goroutine of the server.
	HostWarnings func() []lease.Warning
	// OnChange asks for a heartbeat. It must neither block nor call the server.
	OnChange func()
}

// Server is the quorum device server of one cluster node. It is safe for concurrent use.
type Server struct {
	options  Options
	listener *net.TCPListener
	cancel   context.CancelFunc
	running  sync.WaitGroup

	mu       sync.Mutex // never held while waiting
	closed   bool
	lastNow  vote.Instant
	state    state
	file     *stateFile
	client   *socket                 // nil: none
	unstored map[string]syscall.Conn // by name: what the store does not have yet
	storeErr error                   // why not
	settings settings
	refusal  refusal
	latest   vote.Report // as of the last commit
	counts   Counts

	sent     [maxUnanswered]sentReport // by sequence number, modulo the length
	answered sentReport                // the newest report that was answered
	answer   *witnessv1.ClusterAnswer  // its answer; nil: the host is in no cluster
}

// Start listens, or continues where the previous process has stopped. The server runs until Close, even if ctx ends.
func Start(ctx context.Context, o Options) (*Server, error) {
	s := &Server{options: o, unstored: map[string]syscall.Conn{}}
	s.refusal.quietUntil = map[string]vote.Instant{}
	if err := s.openFiles(); err != nil {
		o.Alarm.Stop()
		return nil, fmt.Errorf("listen for corosync-qdevice on %s: %w", o.Listen, err)
	}
	ctx, s.cancel = context.WithCancel(context.WithoutCancel(ctx))
	s.update(s.resumeLocked)
	s.running.Go(func() { s.runTimer(ctx) })
	s.startPolling(ctx)
	s.running.Go(func() { s.acceptClients(ctx) })
	return s, nil
}

// Close stops the server. The connection stays open if the store has it.
func (s *Server) Close() {
	s.mu.Lock()
	s.closed = true
	if s.client != nil {
		_ = s.client.Close()
	}
	s.mu.Unlock()
	s.cancel()
	_ = s.listener.Close()
	s.running.Wait()
	s.options.Alarm.Stop()
	_ = s.file.Close()
}

// update makes a change and commits it. Nothing else changes the state, so no report or reply is ahead of the saved
// one.
func (s *Server) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		change()
		s.commitLocked()
	}
}

// commitLocked saves the state, and only then lets the client and the witness see its effects.
func (s *Server) commitLocked() {
	now := s.readClockLocked()
	s.state.applySettings(s.settings, now)
	s.state.tick(now)
	if s.client != nil {
		if err := s.flushLocked(); err != nil {
			s.disconnectLocked(err)
		}
	}
	s.storeFilesLocked()
	s.announceChangesLocked()
	next := now.Add(tickInterval)
	if end, ok := s.state.Voter.Deadline(); ok {
		next = min(next, end)
	}
	s.options.Alarm.Set(next)
}

func (s *Server) flushLocked() error {
	if err := s.state.checkTimeout(); err != nil {
		return err
	}
	if err := s.file.save(s.state); err != nil {
		return err
	}
	return s.state.Stream.flush(s.client)
}

// readClockLocked never returns the same instant twice, because the voter orders reports and events by their instants.
func (s *Server) readClockLocked() vote.Instant {
	s.lastNow = max(s.options.Clock(), s.lastNow+1)
	return s.lastNow
}

func (s *Server) runTimer(ctx context.Context) {
	for {
		select {
		case <-s.options.Alarm.Rings():
			s.update(func() {})
		case <-ctx.Done():
			return
		}
	}
}

func (s *Server) acceptClients(ctx context.Context) {
	for ctx.Err() == nil {
		conn, err := s.listener.AcceptTCP()
		if err != nil {
			s.update(func() { s.recordRefusalLocked(err) })
			_ = clock.Sleep(ctx, acceptRetryDelay)
			continue
		}
		admitted := false
		err = checkPeer(conn, s.options.UserID)
		s.update(func() {
			if err == nil {
				err = s.admitLocked(&socket{conn})
			}
			if admitted = err == nil; !admitted {
				s.recordRefusalLocked(err)
			}
		})
		if !admitted {
			_ = conn.Close()
		}
	}
}

// admitLocked makes a connection the client's, unless there is a client. Even a silent client stays, because corosync
// may count its vote. A connection that has not introduced itself gives way.
func (s *Server) admitLocked(next *socket) error {
	at, err := next.readPosition()
	if err != nil {
		return err
	}
	if s.client != nil {
		if _, err := s.client.readPosition(); !errors.Is(err, errClosed) && s.state.Conn.Stage >= qnet.StageInitialized {
			return errSecondClient
		}
		s.disconnectLocked(errClosed)
	}
	s.state.Stream = stream{Position: at}
	s.unstored[connectionName] = next
	s.serveLocked(next)
	return nil
}

// serveLocked starts to handle a client's messages.
func (s *Server) serveLocked(client *socket) {
	s.client = client
	s.running.Go(func() {
		for client.awaitInput() == nil {
			s.update(s.readInputLocked)
		}
	})
}

func (s *Server) readInputLocked() {
	if s.client == nil {
		return
	}
	input, err := s.client.peekInput()
	if err == nil {
		err = s.state.handleInput(input, s.readClockLocked)
	}
	if err != nil {
		s.disconnectLocked(err)
	}
}

// disconnectLocked ends the connection, and with it the vote. The saved state is void from then on.
func (s *Server) disconnectLocked(why error) {
	s.client.shutDown()
	s.client = nil
	delete(s.unstored, connectionName)
	_ = s.options.Store.Remove(connectionName) // the next connection replaces it anyway
	s.state.handleDisconnect(s.readClockLocked())
	s.recordRefusalLocked(why)
}
