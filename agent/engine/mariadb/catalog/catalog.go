// Package catalog reads a server's databases, tables, views, triggers and routines, and compares a standby's with its
// primary's while both keep running.
//
// It guarantees that:
//   - the cost grows with the number of objects, and not with their size;
//   - reading waits for no lock, and keeps none;
//   - neither DDL, a lock nor lag is reported as a difference, and nor is a table that the primary cannot read either.
//
// It compares no rows, accounts or events, and reads only a table's first row. It passes over an object that stays
// locked or keeps changing. Between different versions of the server it compares only the names of objects and columns.
package catalog

import (
	"cmp"
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// The kinds of objects, besides the server's own names for routines. A view is a table, and triggers belong to theirs.
const (
	kindDatabase = "database"
	kindTable    = "table"
)

// Name identifies an object.
type Name struct {
	Database string `json:"d"`
	Kind     string `json:"k"`
	Object   string `json:"o,omitempty"`
}

func (n Name) String() string {
	if n.Kind == kindDatabase {
		return n.Kind + " " + n.Database
	}
	return n.Kind + " " + n.Database + "." + n.Object
}

// compareNames sorts a database before its objects.
func compareNames(a, b Name) int {
	return cmp.Or(cmp.Compare(a.Database, b.Database), cmp.Compare(a.Object, b.Object), cmp.Compare(a.Kind, b.Kind))
}

// Object is the state of an object on one host. Without an error or a definition, it does not exist.
type Object struct {
	Name
	// Definition is a checksum of the whole definition, and Columns one of the part that every version shows alike.
	Definition string `json:"definition,omitempty"`
	Columns    string `json:"columns,omitempty"`
	// Stamp changes with every DDL on the object, even if a second one restores the definition. It differs between hosts.
	Stamp     string `json:"stamp,omitempty"`
	Error     string `json:"error,omitempty"` // why it cannot be read
	Busy      bool   `json:"busy,omitempty"`  // it is locked or being changed, so the rest is unknown
	Encrypted bool   `json:"encrypted,omitempty"`
}

func (o Object) isReadable() bool { return o.Definition != "" && o.Error == "" }

// Request asks for one page. Agents of different releases exchange it and [Page], so a change of the checksums needs
// another value of format.
type Request struct {
	// Names selects objects. Without any, the page lists those that sort behind After.
	Names []Name `json:"names,omitempty"`
	After Name   `json:"after"`
	// ReadRows reads the first row of each table, besides its definition.
	ReadRows bool `json:"read_rows,omitempty"`
	// NamesOnly spares the server from opening the objects. An agent that does not know it reads them anyway.
	NamesOnly bool `json:"names_only,omitempty"`
}

// format identifies how checksums are computed.
const format = "1"

// Page is the response to a request.
type Page struct {
	Objects []Object `json:"objects"`
	More    bool     `json:"more,omitempty"`
	// Version is equal on two hosts if their Definition checksums are comparable.
	Version string `json:"version"`
	// Position includes every DDL whose effect an object shows, unless that object is busy.
	Position string `json:"position"`
}

const (
	// A page ends at maxPageObjects or after maxPageTime.
	maxPageObjects = 2000
	maxPageTime    = 5 * time.Second
	// pageInterval keeps the requests far below the rate limit of the link between the agents.
	pageInterval = 100 * time.Millisecond
)

// Source reads a page on some host.
type Source func(context.Context, Request) (Page, error)

// Snapshot is all the pages of one host. They are not from one moment.
type Snapshot struct {
	Objects  map[Name]Object
	Version  string
	Position binlog.Position // of the last page
}

// ReadAll reads the named objects, or all if there are no names.
func (read Source) ReadAll(ctx context.Context, names []Name, readRows bool) (Snapshot, error) {
	s := Snapshot{Objects: map[Name]Object{}}
	for next := (Request{ReadRows: readRows}); ; {
		next.Names = names[:min(len(names), maxPageObjects)]
		page, err := read(ctx, next)
		if err != nil {
			return Snapshot{}, err
		}
		for _, o := range page.Objects {
			s.Objects[o.Name] = o
			next.After = o.Name
		}
		more := page.More
		if len(names) > 0 {
			names = names[min(len(names), len(page.Objects)):]
			more = len(names) > 0
		}
		if !more {
			s.Version = page.Version
			s.Position, err = binlog.ParsePosition(page.Position)
			return s, err
		}
		if err := clock.Sleep(ctx, pageInterval); err != nil {
			return Snapshot{}, err
		}
	}
}

// ListAll returns a snapshot that is good only for the names of its objects.
func (read Source) ListAll(ctx context.Context) (Snapshot, error) {
	return Source(func(ctx context.Context, wanted Request) (Page, error) {
		wanted.NamesOnly = true
		return read(ctx, wanted)
	}).ReadAll(ctx, nil, false)
}

// ChangedSince returns the objects that differ from an earlier snapshot of the same host, and none if that is zero.
func (s Snapshot) ChangedSince(earlier Snapshot) (names []Name) {
	if earlier.Objects == nil {
		return nil
	}
	for _, side := range []Snapshot{s, earlier} {
		for name := range side.Objects {
			if s.get(name) != earlier.get(name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// Lacks returns the objects that only another host's snapshot has.
func (s Snapshot) Lacks(other Snapshot) (names []Name) {
	for name := range other.Objects {
		if _, exists := s.Objects[name]; !exists {
			names = append(names, name)
		}
	}
	return names
}

// get returns an object, which need not exist.
func (s Snapshot) get(n Name) Object {
	o := s.Objects[n]
	o.Name = n
	return o
}
