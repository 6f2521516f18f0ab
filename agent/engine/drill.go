package engine

import (
	"context"
	"errors"
)

// Driller is an optional interface for measuring how a change of primary affects clients. A writer commits numbered
// rows to a dedicated table, like any client, and reads them all back at the end.
type Driller interface {
	// OpenDrill creates a drill's table on this instance, which must be the primary.
	OpenDrill(ctx context.Context, drill string) error
	// DrillAt returns a client for that table at address, on either host. It connects lazily and never uses another
	// drill's table.
	DrillAt(address, drill string) DrillTable
}

// DrillTable is a client for a drill's table on one instance. It is not safe for concurrent use.
type DrillTable interface {
	// Write commits a row and waits for the acknowledgment. If the instance is read-only, it returns ErrNoPrimary
	// without causing an entry in the server log.
	Write(ctx context.Context, row int64) error
	// Rows returns the numbers of all stored rows, in any order.
	Rows(ctx context.Context) ([]int64, error)
	// Drop removes the table.
	Drop(ctx context.Context) error
	Close(ctx context.Context)
}

// ErrNoPrimary means that an instance currently does not accept writes.
var ErrNoPrimary = errors.New("the instance does not accept writes")
