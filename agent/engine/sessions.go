package engine

import (
	"context"
	"time"
)

// SessionLister is an engine that can list the sessions that a handover would cut.
type SessionLister interface {
	// ListSessions returns the client sessions, without those of agents and replication. It may be called only from
	// [Peer.BeforeStop].
	ListSessions(ctx context.Context) ([]ClientSession, error)
}

// ClientSession is one client's connection to the database.
type ClientSession struct {
	ID string // the process or connection ID
	// Name identifies the session to an operator. It has no statement text, which may contain private data.
	Name string
	// Busy is true while a statement runs or a transaction is open, and Age is for how long that has been so.
	Busy bool
	Age  time.Duration
}
