package engine

import "context"

// LocalDataLister is an engine whose primary can have data that no standby gets, and that a plain restart would keep.
type LocalDataLister interface {
	// ListLocalData returns what a stop of this primary by the agent would discard. The result is never older than the
	// call. After an error it holds what was found nevertheless. It may be called at any time, and changes nothing.
	ListLocalData(ctx context.Context, q LocalDataQuery) (LocalData, error)
}

// LocalDataQuery selects the data that counts.
type LocalDataQuery struct {
	// IsDisposable reports whether a table, named DATABASE.SCHEMA.TABLE, may be emptied. For DATABASE.* it reports
	// whether all tables of that database may.
	IsDisposable func(table string) bool
	// KeepsSlots is set if this host stays the primary.
	KeepsSlots bool
	// Mirror is the host:port at which to verify that slots fail over; empty: those that should are assumed to.
	Mirror string
}

// MaxLocalNames limits each list of a LocalData, and with it the work of finding them.
const MaxLocalNames = 8

// LocalData names what only the primary has.
type LocalData struct {
	Tables     []string // unlogged tables that have rows
	Slots      []string // logical slots that would stay behind
	Incomplete bool     // there may be more
	// HasUnlogged is set if there are unlogged relations, even empty ones, so that any write can outdate Tables.
	HasUnlogged bool
}

// IsEmpty reports whether nothing was found.
func (d LocalData) IsEmpty() bool { return len(d.Tables) == 0 && len(d.Slots) == 0 }
