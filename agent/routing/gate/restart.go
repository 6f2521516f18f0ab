package gate

import (
	"fmt"
	"net/netip"
	"os"
)

// savedState is what a gate passes to the next process, which may be of another release.
type savedState struct {
	Instance     string       `json:"instance"`
	Database     string       `json:"database"`
	PartnerHosts []netip.Addr `json:"partner_hosts"`
	Sessions     []session    `json:"sessions"`
}

// session is a suspended relay. Each array has the client's end first.
type session struct {
	Partner string    `json:"partner"` // the partner's gate; empty: the local database
	Pending [2][]byte `json:"pending"` // read from this end, and not yet written to the other
	Shut    [2]bool   `json:"shut"`    // the EOF of this end was forwarded
	Sockets [2]int    `json:"-"`

	SeenAs netip.AddrPort `json:"seen_as,omitzero"`
}

// InheritSessions takes the sessions out of a file from Options.KeepSessions. They stay suspended until ResumeSessions
// or DropSessions. It returns the previous gate's Route.PartnerHosts.
//
// It resets the sessions of another instance or database, because this gate's write lease does not cover them.
func (g *Gate) InheritSessions(file *os.File) ([]netip.Addr, error) {
	state, err := unpackState(file)
	if err != nil {
		return nil, fmt.Errorf("read the sessions of the previous gate: %w", err)
	}
	g.addSuspended(state.Sessions...)
	if state.Instance != g.o.Instance || state.Database != g.o.Database {
		g.DropSessions()
		return nil, fmt.Errorf("the configuration has changed: the previous gate served instance %s at %s",
			state.Instance, state.Database)
	}
	return state.PartnerHosts, nil
}

func (g *Gate) addSuspended(sessions ...session) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.suspended = append(g.suspended, sessions...)
	g.clients.Add(int64(len(sessions)))
}

// ResumeSessions continues the inherited sessions under the current route, and resets those with another destination.
// It returns false and does nothing unless the gate serves and has a route. The caller must know that the primary has
// not changed and that a local write lease has never lapsed.
func (g *Gate) ResumeSessions() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.carriers == nil || g.active == nil {
		return false
	}
	for _, s := range g.suspended {
		if s.Partner == g.active.partner {
			g.resumeSessionLocked(s)
		} else {
			g.cutSession(s)
		}
	}
	g.suspended = nil
	return true
}

// DropSessions resets the inherited sessions that were not resumed, and returns their number.
func (g *Gate) DropSessions() int {
	sessions := g.takeState().Sessions
	for _, s := range sessions {
		g.cutSession(s)
	}
	return len(sessions)
}

// takeState makes the caller the owner of the suspended sessions.
func (g *Gate) takeState() savedState {
	g.mu.Lock()
	defer g.mu.Unlock()
	state := savedState{
		Instance: g.o.Instance, Database: g.o.Database, PartnerHosts: g.route.PartnerHosts, Sessions: g.suspended,
	}
	g.suspended = nil
	return state
}

func (g *Gate) cutSession(s session) {
	s.reset()
	g.clients.Add(-1)
	g.cuts.Add(1)
}

// CountClients returns the number of open client connections, including waiting and suspended ones.
func (g *Gate) CountClients() int { return int(g.clients.Load()) }
