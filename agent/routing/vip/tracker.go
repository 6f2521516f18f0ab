package vip

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Role is an instance's place in its pair.
type Role struct {
	Pair, Partner string
	Serving       bool // it accepts clients
}

// ClientTracker lists and records the connections to one pair's virtual addresses. host is empty if unauthenticated.
type ClientTracker interface {
	ListFor(host string) (pair string, list []Connection, ok bool)
	Record(host, pair string, list []Connection)
}

// Tracker lists an instance's clients while it serves, and otherwise keeps the list of its partner's. It is safe for
// concurrent use. The name of an unauthenticated host is empty, and matches any partner.
type Tracker struct {
	Service Service
	Logger  *slog.Logger

	listFailed atomic.Bool // so that a lasting failure is logged once

	mu     sync.Mutex // never held during a system call
	role   Role
	remote []Connection
}

// SetRole does not block.
func (t *Tracker) SetRole(r Role) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.Pair != t.role.Pair {
		t.remote = nil
	}
	t.role = r
}

// ListFor returns the local connections, if the host is the partner. A fenced primary reports nothing rather than an
// empty list: its sockets are gone, but their resets may not have reached the clients.
func (t *Tracker) ListFor(host string) (pair string, list []Connection, ok bool) {
	role := t.currentRole()
	if !role.Serving || (host != "" && host != role.Partner) {
		return "", nil, false
	}
	list, err := t.Service.List()
	if failedBefore := t.listFailed.Swap(err != nil); err != nil && !failedBefore {
		t.Logger.Warn("cannot list the clients of the virtual address, so they may hang if this host is lost; "+
			"load the kernel module tcp_diag", "error", err)
	}
	return role.Pair, list, err == nil && t.currentRole() == role
}

func (t *Tracker) currentRole() Role {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.role
}

// Record keeps those of the partner's connections that belong to this host's own service.
func (t *Tracker) Record(host, pair string, list []Connection) {
	list = t.Service.Select(list)
	t.mu.Lock()
	defer t.mu.Unlock()
	if pair == t.role.Pair && host == t.role.Partner {
		t.remote = list
	}
}

// takeConnections removes and returns the partner's connections to an address.
func (t *Tracker) takeConnections(address netip.Addr) (taken []Connection) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.remote = slices.DeleteFunc(t.remote, func(c Connection) bool {
		if c.Server.Addr() == address {
			taken = append(taken, c)
		}
		return c.Server.Addr() == address
	})
	return taken
}

// TakeOver tickles the partner's clients of an address that this host has just announced. It repeats that for a few
// seconds, because a packet may be lost and a router may learn of the move late. Linux answers one tickle in 500 ms.
func (t *Tracker) TakeOver(ctx context.Context, address netip.Addr) {
	list := t.takeConnections(address)
	if len(list) == 0 {
		return
	}
	var err error
	for round, delay := range []time.Duration{0, 550 * time.Millisecond, time.Second, 2 * time.Second} {
		if clock.Sleep(ctx, delay) != nil || !t.currentRole().Serving {
			return
		}
		err = SendTickles(ctx, list, round)
	}
	if err != nil {
		t.Logger.WarnContext(ctx, "could not tickle all clients of the former primary; some may wait for their own timeouts",
			"address", address, "error", err)
		return
	}
	t.Logger.InfoContext(ctx, "sent tickle ACKs to the clients of the former primary", "address", address,
		"connections", len(list))
}
