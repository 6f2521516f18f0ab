package protocol

import (
	"fmt"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// world is one simulated pair on hosts a and b, with its environment.
type world struct {
	*env
	place  int // in env.pairs
	hosts  map[string]*host
	parts  []*host // the same, by name
	copies []*host // of hosts, on other machines
	sites  bool    // see layOutSites
	record pair.Record
	leader *leader // nil: no quorum
	tokens map[uint64]func(*pair.Refusal)
	fences func(*host) bool // the configured fencing command; nil: none
	// proposed is a leader's proposal that is not applied yet.
	proposed *proposal
	ledger
}

func newWorld() *world {
	e := newEnv()
	e.tracing = true
	w := newPair(e, "a", "b", pair.DefaultPolicy())
	e.startAll()
	return w
}

// newPair returns a forming pair whose first host has the data.
func newPair(e *env, primary, mirror string, policy pair.Policy) *world {
	w := &world{env: e, place: len(e.pairs), hosts: map[string]*host{}, tokens: map[uint64]func(*pair.Refusal){}}
	members := [2]pair.Member{
		{Host: pair.HostID(primary), Instance: "db"}, {Host: pair.HostID(mirror), Instance: "db"},
	}
	name := "p" + strconv.Itoa(len(e.pairs)+1)
	create := pair.Command{Pair: pair.ID(name), Term: 1, Body: pair.Create{Name: name, Members: members,
		Primary: members[0].Host, Mode: pair.ModeAutomatic, Policy: policy}}
	var err error
	if w.record, _, err = (pair.Record{}).Apply(create, 1); err != nil {
		panic(err)
	}
	newHost(w, primary)
	newHost(w, mirror)
	w.hosts[primary].db.running, w.hosts[primary].db.data = true, true
	e.pairs = append(e.pairs, w)
	return w
}

// startAll starts the witness, the agents and the clients.
func (e *env) startAll() {
	e.electLeader(0)
	for _, a := range e.agents {
		a.boot()
	}
	for _, w := range e.pairs {
		w.after(w.writeInterval(), w.write)
	}
}

// logf notes what happened to this pair.
func (w *world) logf(format string, args ...any) {
	if w.tracing {
		w.env.logf("%s", w.logPrefix()+fmt.Sprintf(format, args...))
	}
}

// logPrefix names the pair if there are others.
func (w *world) logPrefix() string {
	if len(w.pairs) < 2 {
		return ""
	}
	return w.record.Name + " "
}

func (w *world) violate(format string, args ...any) {
	s := w.logPrefix() + fmt.Sprintf(format, args...)
	w.faults = append(w.faults, s)
	w.env.logf("VIOLATION %s", s)
}

// restore replaces the record by one from a backup, see restoreAll.
func (w *world) restore(backup pair.Record, term pair.Term) {
	w.restoreAll([]pair.Record{backup}, term)
}

// submitRequest sends an operator's request and logs the outcome.
func (w *world) submitRequest(req pair.AdminRequest) *pair.Refusal {
	var got *pair.Refusal
	w.tokens[7] = func(r *pair.Refusal) { got = r }
	if w.leader == nil {
		panic("no leader to ask")
	}
	for l := w.leader; !l.watch.ReportsCurrentFor(w.record, req, l.instant()); {
		w.step(l, pair.Refresh{})
		if w.run(50 * time.Millisecond); w.leader != l || l.frozen {
			return &pair.Refusal{Reason: pair.ReasonStaleTerm, Detail: "the leader was lost meanwhile"}
		}
	}
	if got = w.admitRequest(req); got == nil {
		w.step(w.leader, pair.AdminCall{Token: 7, Request: req})
	}
	w.run(2 * commit)
	delete(w.tokens, 7)
	if got != nil {
		w.logf("operator was refused: %v", got)
	}
	return got
}

// writeInterval is how long a client waits between two writes.
func (w *world) writeInterval() time.Duration {
	if w.rhythm == 0 {
		return writing
	}
	return w.rhythm
}

// write simulates a client on each host that writes continuously.
func (w *world) write() {
	if w.sites {
		w.trackStrict()
	}
	for _, h := range w.parts {
		if d := h.db; d.isOpen() && !d.opened {
			d.opened = true
			w.checkOpened(d)
			w.checkPromiseKept(h)
		}
		h.db.write()
	}
	w.after(w.writeInterval(), w.write)
}

// primary returns the host of the recorded primary.
func (w *world) primary() *host { return w.hosts[string(w.record.Primary)] }

func (w *world) profile(name string) pair.Policy {
	p, ok := pair.ProfilePolicy(name)
	if !ok {
		panic(name)
	}
	return p
}
