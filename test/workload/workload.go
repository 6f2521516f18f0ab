// Package workload defines the transactions that every lab runs, and the record of what became of each. It opens no
// connections itself, so a lab can use any driver from any machine.
//
// A database holds a list for each key. A transaction reads the last value of two lists and appends its ID to both.
// It takes one round trip, so that a client which is cut off holds no lock.
package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"
)

// Kind is what a transaction does.
type Kind string

// The kinds of transactions. The last four append too.
const (
	Read     Kind = "read"
	Insert   Kind = "insert" // only adds its ID to the table acknowledged; for engines without SQL
	Append   Kind = "append"
	Rollback Kind = "rollback"
	Large    Kind = "large"    // also inserts LargeParts rows
	Sequence Kind = "sequence" // also stores the next value of a sequence
	DDL      Kind = "ddl"      // also creates a table
)

const (
	// Keys is the number of lists.
	Keys = 64
	// LargeParts is enough rows for several pages of WAL.
	LargeParts = 200
)

// Outcome is what the client was told.
type Outcome string

// The outcomes.
const (
	OK      Outcome = "ok"      // committed, read, or rolled back as requested
	Refused Outcome = "refused" // certainly without effect
	Unknown Outcome = "unknown"
)

// Op is one transaction, as its client saw it.
type Op struct {
	ID       int64     `json:"id,omitempty"` // unique in the life of the database; 0 for a read
	Kind     Kind      `json:"kind"`
	Keys     [2]int    `json:"keys"`
	Client   string    `json:"client,omitempty"`
	Start    time.Time `json:"start"`
	End      time.Time `json:"end"`
	Outcome  Outcome   `json:"outcome"`
	Error    string    `json:"error,omitempty"`
	Canceled bool      `json:"canceled,omitempty"` // the client's timeout expired

	Deadline time.Time `json:"deadline,omitzero"` // if it was canceled: no cancellation was sent before this
	Target   string    `json:"target,omitempty"`  // the host, if the client can reach no other

	// The rest is known only if the outcome is OK.
	Host     string   `json:"host,omitempty"`
	Standby  bool     `json:"standby,omitempty"`
	Seen     [2]int64 `json:"seen,omitzero"`      // the last values of the two lists; 0: empty
	Database int      `json:"database,omitempty"` // SQL Server's databases fail over one by one
}

// IsAcknowledged reports whether the client was told that its write is committed.
func (o Op) IsAcknowledged() bool { return o.Outcome == OK && o.Kind != Read && o.Kind != Rollback }

// NewOp returns a transaction on two random keys. They are in order, so transactions cannot deadlock.
func NewOp(kind Kind, id int64) Op {
	if kind == Read {
		id = 0
	}
	return Op{ID: id, Kind: kind, Keys: [2]int{rand.IntN(Keys / 2), Keys/2 + rand.IntN(Keys/2)}}
}

// KindOf returns the kind of the transaction with that ID in the mixed workload. The periods are primes, so that no
// client of several gets only one kind.
func KindOf(id int64) Kind {
	switch {
	case id%997 == 50:
		return DDL
	case id%211 == 20:
		return Large
	case id%23 == 0:
		return Rollback
	case id%13 == 0:
		return Sequence
	case id%5 == 0:
		return Read
	}
	return Append
}

// Session is one connection. It never reconnects.
type Session interface {
	// Query sends the text in one round trip, waits until all of it has run, and returns the rows of all results.
	Query(ctx context.Context, sql string) ([][]string, error)
	// Cancel asks the server, over another connection, to cancel the running statement.
	Cancel(ctx context.Context) error
	Close()
}

// ErrReadOnly means that a standby has rejected a write. The session is still usable.
var ErrReadOnly = errors.New("the server is read-only")

// Run runs the transaction and records the result in op. Its Host is then the data directory, which identifies a
// server even behind a proxy. After timeout, unless that is 0, the statement is canceled as drivers do. After any error
// but ErrReadOnly the session must be closed.
func (d *Dialect) Run(ctx context.Context, s Session, op *Op, timeout time.Duration) error {
	op.Start = time.Now()
	stop := cancelAfter(ctx, s, timeout)
	rows, err := s.Query(ctx, d.statement(op))
	if err == nil {
		err = op.parseResponse(rows)
	}
	op.Finish(err)
	if op.Canceled = stop(); op.Canceled {
		op.Deadline = op.Start.Add(timeout)
	}
	return err
}

// cancelAfter returns a function that ends the timeout and reports whether it had expired.
func cancelAfter(ctx context.Context, s Session, timeout time.Duration) (stop func() bool) {
	if timeout == 0 {
		return func() bool { return false }
	}
	done := make(chan struct{})
	timer := time.AfterFunc(timeout, func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		_ = s.Cancel(ctx) // the server may be unreachable
	})
	return func() bool {
		if timer.Stop() {
			return false
		}
		<-done // the request must not hit the next statement
		return true
	}
}

// Finish records the end of the transaction.
func (o *Op) Finish(err error) {
	o.End = time.Now()
	switch {
	case err == nil:
		o.Outcome = OK
	case errors.Is(err, ErrReadOnly):
		o.Outcome = Refused
	default:
		o.Outcome, o.Error = Unknown, err.Error()
	}
}

func (o *Op) parseResponse(rows [][]string) error {
	if len(rows) != 1 || len(rows[0]) != 4 {
		return fmt.Errorf("unexpected response %q", rows)
	}
	numbers, err := parseNumbers(rows[0][1:])
	if err == nil {
		o.Host, o.Standby, o.Seen = rows[0][0], numbers[0] != 0, [2]int64(numbers[1:])
	}
	return err
}

func parseNumbers(fields []string) ([]int64, error) {
	numbers := make([]int64, len(fields))
	for i, field := range fields {
		var err error
		if numbers[i], err = strconv.ParseInt(field, 10, 64); err != nil {
			return nil, fmt.Errorf("read row %q: %w", fields, err)
		}
	}
	return numbers, nil
}
