package engine

import (
	"context"
	"errors"
	"net/netip"
	"slices"
)

// ErrRulesNotLoaded comes with the logins of a file that the server has not loaded. Those in force are unknown.
var ErrRulesNotLoaded = errors.New("the server has not loaded its current login rules")

// OpenLoginLister is an engine whose database can accept a client for its address alone. The gate connects from an
// address of this host, and must not lend such a login to a client on another machine.
type OpenLoginLister interface {
	// ListOpenLogins returns the TCP logins that need no secret. It may be called at any time, also on a standby.
	ListOpenLogins(ctx context.Context) ([]OpenLogin, error)
}

// OpenLogin is an access rule or an account that needs no password or certificate.
type OpenLogin struct {
	Name   string // as an operator finds it
	Remedy string
	// ByName is true if the functions below read the names of their source.
	ByName bool
	// MayMatch reports whether the login may work from source. If not, IsLent is false for every client.
	MayMatch func(source Source) bool
	// IsLent reports whether the login may work from source, although the database may refuse it from client. It does not
	// block, and is safe for concurrent use.
	IsLent func(source Source, client netip.Addr) bool
}

// Source is an address of this host from which the gate connects to the database.
type Source struct {
	Address netip.Addr
	// Names are the host names that the database may find for Address, in lower case. They count only if Resolved is true.
	Names    []string
	Resolved bool
}

// MayBeNamed reports whether a name of the source matches, or its names are unknown.
func (s Source) MayBeNamed(matches func(name string) bool) bool {
	return !s.Resolved || slices.ContainsFunc(s.Names, matches)
}
