package kv

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"
)

// Order is a request on the admin socket: one JSON object, answered by a [Status].
type Order struct {
	Do Verb `json:"do,omitempty"`
	// Receiver names the mirror that commits are held for, or this one to its upstream.
	Receiver string `json:"receiver,omitempty"`
	Address  string `json:"address,omitempty"` // of the upstream
	System   string `json:"system,omitempty"`  // the database that is expected there; empty: any
	Copy     bool   `json:"copy,omitempty"`    // a copy may replace data that cannot follow
	Keep     bool   `json:"keep,omitempty"`    // keep the replaced log
	Reclone  bool   `json:"reclone,omitempty"` // copy even if the log could follow

	Async        bool          `json:"async,omitempty"`         // follow as a replica, which releases no commit
	Delay        time.Duration `json:"delay,omitempty"`         // hide each commit from readers for this long
	KeepReleased bool          `json:"keep_released,omitempty"` // a running primary only gets another receiver
}

// Verb is the type of an [Order].
type Verb string

// The orders.
const (
	GetStatus Verb = ""        // only return the status
	Promote   Verb = "promote" // become the primary, with commits held
	Hold      Verb = "hold"    // hold commits for the receiver
	Release   Verb = "release" // commit without the mirror, including waiting commits
	Follow    Verb = "follow"  // replicate from an upstream; later responses show the progress
	Drain     Verb = "drain"   // reject writes and wait until the receiver has caught up

	ForgetSaved Verb = "forget-saved" // clear Status.Saved
)

// Status is a snapshot of a server's state.
type Status struct {
	PID      int      `json:"pid"`
	Listen   string   `json:"listen"`
	Data     Data     `json:"data"`
	System   string   `json:"system"`
	Timeline uint64   `json:"timeline"`
	End      int64    `json:"end"` // flushed offset
	Primary  bool     `json:"primary"`
	Held     bool     `json:"held"`
	Mirror   int64    `json:"mirror"` // the receiver's flushed offset; -1 if it is disconnected
	Upstream Upstream `json:"upstream"`
	Refused  string   `json:"refused,omitempty"` // why the order failed

	Unapplied int64 `json:"unapplied,omitempty"` // bytes before End that a delayed replica hides from readers
	Saved     Saved `json:"saved,omitzero"`      // by the last full copy
}

// ErrRefused means that the server rejected an order.
var ErrRefused = errors.New("demodb refused")

// SendOrder sends an order and returns the resulting status.
func SendOrder(ctx context.Context, socket string, o Order) (Status, error) {
	var st Status
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return st, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	if err = json.NewEncoder(conn).Encode(o); err == nil {
		err = json.NewDecoder(conn).Decode(&st)
	}
	if err != nil {
		return st, errors.Join(context.Cause(ctx), err)
	}
	if st.Refused != "" {
		return st, fmt.Errorf("%w: %s", ErrRefused, st.Refused)
	}
	return st, nil
}

// serveAdmin executes one order, and cancels it if the caller disconnects.
func (s *server) serveAdmin(conn net.Conn) {
	var o Order
	in := json.NewDecoder(conn)
	if in.Decode(&o) != nil {
		return
	}
	ctx, cancel := context.WithCancelCause(s.ctx)
	defer cancel(nil)
	go func() {
		_ = in.Decode(&struct{}{}) // returns when the caller hangs up
		cancel(errors.New("the caller disconnected"))
	}()
	err := s.executeOrder(ctx, o)
	st := s.status()
	if err != nil {
		st.Refused = err.Error()
	}
	_ = json.NewEncoder(conn).Encode(st)
}

func (s *server) status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := Status{PID: os.Getpid(), Listen: s.Listen, Data: DataEmpty, Primary: s.primary, Held: s.held,
		Mirror: s.mirrorOffsetLocked(), Upstream: s.upstream, Saved: s.saved}
	if s.log != nil {
		st.Data = DataPresent
		st.System = s.log.system
		st.Timeline = s.log.timeline
		st.End = s.log.end
		st.Unapplied = st.End - s.visibleLogLocked().end
	} else if _, err := os.Stat(filepath.Join(s.Dir, copyFile)); err == nil {
		st.Data = DataIncomplete
	}
	return st
}

func (s *server) executeOrder(ctx context.Context, o Order) error {
	if o.Do == GetStatus {
		return nil
	}
	s.ordering.Lock()
	defer s.ordering.Unlock()
	switch o.Do {
	case Promote:
		return s.promote(o)
	case Hold:
		return s.asPrimary(func() {
			s.held = true
			s.receiver = o.Receiver
		})
	case Release:
		return s.asPrimary(func() { s.held = false })
	case Follow:
		return s.beginFollowing(o)
	case ForgetSaved:
		s.updateState(func() { s.saved = Saved{} })
		return nil
	case Drain:
		var end int64
		err := s.asPrimary(func() {
			s.drains = true
			s.receiver = o.Receiver
			end = s.log.end
		})
		if err != nil {
			return err
		}
		return s.waitUntil(ctx, func() bool { return s.mirrorOffsetLocked() >= end })
	default:
		return fmt.Errorf("unknown order %q", o.Do)
	}
}

// asPrimary changes a primary's commit settings. Commits read them under the same lock, so the change is in
// effect on return.
func (s *server) asPrimary(do func()) error {
	err := errors.New("this server is not the primary")
	s.updateState(func() {
		if s.primary {
			do()
			err = nil
		}
	})
	return err
}

// promote makes the server the primary. Once replication has stopped, the log holds everything that was
// acknowledged to the old primary.
func (s *server) promote(o Order) error {
	s.stopFollowing()
	var err error
	s.updateState(func() {
		if s.log == nil {
			err = errors.New("the data is missing or incomplete")
			return
		}
		s.held = !s.primary || !o.KeepReleased
		s.receiver = o.Receiver
		if !s.primary {
			err = s.writeLogLocked(s.log, []byte(linePromote+"\n"))
			s.primary = err == nil
		}
	})
	return err
}

func (s *server) stopFollowing() {
	if s.unfollow != nil {
		s.unfollow()
		s.unfollow = nil
	}
}

func (s *server) beginFollowing(o Order) error {
	s.mu.Lock()
	primary := s.primary
	s.mu.Unlock()
	if primary {
		return errors.New("a primary must restart to become a mirror")
	}
	s.stopFollowing()
	s.updateState(func() {
		s.upstream = Upstream{Address: o.Address, Receiver: o.Receiver, Async: o.Async, Delay: o.Delay}
	})
	ctx, cancel := context.WithCancel(s.ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.followUpstream(ctx, o)
	}()
	s.unfollow = func() {
		cancel()
		<-ended
	}
	return nil
}
