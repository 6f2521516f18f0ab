package model

import (
	"sync"
	"time"
)

// Knobs injects faults, which last until they are cleared or the instance restarts. It is safe for concurrent
// use. A peer is identified by its endpoint's host:port.
type Knobs struct {
	mutex   sync.Mutex
	changed chan struct{} // closed at every change, then replaced
	hung    bool
	peers   map[string]peerKnob
	disks   map[string]Disk
	redo    map[string]bool
	redoBad map[string]bool
	next    map[string][]planned
	wake    func() // wakes the instance's loop
	reset   func(peer string)
}

type peerKnob struct {
	out, in bool // cut
	delay   time.Duration
}

// Disk describes the faults of a database's disks.
type Disk struct {
	LogFull bool // commits fail with 9002
	LogBad  bool // the next commit fails permanently: the database is SUSPECT and its partner takes over if it may
	DataBad bool // reads fail with 823; the partner does not notice
}

// planned is the injected result of the next command of a kind.
type planned struct {
	verb  Verb
	error *Error // nil: acknowledged, and nothing happens
}

func newKnobs() *Knobs {
	return &Knobs{
		changed: make(chan struct{}), peers: map[string]peerKnob{}, disks: map[string]Disk{},
		redo: map[string]bool{}, redoBad: map[string]bool{}, next: map[string][]planned{},
	}
}

func (k *Knobs) change(f func()) {
	k.mutex.Lock()
	f()
	close(k.changed)
	k.changed = make(chan struct{})
	wake := k.wake
	k.mutex.Unlock()
	if wake != nil {
		wake()
	}
}

// Hang freezes the instance, pings included, without closing any socket; false resumes it.
func (k *Knobs) Hang(hung bool) { k.change(func() { k.hung = hung }) }

// Cut silently blocks outgoing or incoming traffic with a peer, or both. Blocked messages arrive when the link is
// restored, unless either side has timed out.
func (k *Knobs) Cut(peer string, out, in bool) {
	k.change(func() {
		p := k.peers[parseEndpoint(peer)]
		p.out, p.in = out, in
		k.peers[parseEndpoint(peer)] = p
	})
}

// Delay holds back everything that is sent to a peer.
func (k *Knobs) Delay(peer string, by time.Duration) {
	k.change(func() {
		p := k.peers[parseEndpoint(peer)]
		p.delay = by
		k.peers[parseEndpoint(peer)] = p
	})
}

// Reset closes the link to a peer, visibly to both sides. They may reconnect.
func (k *Knobs) Reset(peer string) { k.reset(parseEndpoint(peer)) }

// Disk sets a database's disk faults. The zero Disk clears them, but a SUSPECT database stays SUSPECT until a
// restart.
func (k *Knobs) Disk(db string, d Disk) { k.change(func() { k.disks[foldName(db)] = d }) }

// StopRedo makes a mirror harden log records without applying them.
func (k *Knobs) StopRedo(db string, stopped bool) {
	k.change(func() { k.redo[foldName(db)] = stopped })
}

// FailRedo makes redo fail on a mirror, as with a full disk, which suspends the session.
func (k *Knobs) FailRedo(db string, failing bool) {
	k.change(func() { k.redoBad[foldName(db)] = failing })
}

// FailNext makes the next command of a kind on a database fail with err; with nil it is acknowledged, and then
// nothing happens ("can complete successfully when entered, but fail later").
func (k *Knobs) FailNext(db string, verb Verb, err *Error) {
	k.change(func() { k.next[foldName(db)] = append(k.next[foldName(db)], planned{verb, err}) })
}

func (k *Knobs) peer(peer string) (peerKnob, <-chan struct{}) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	return k.peers[peer], k.changed
}

func (k *Knobs) isHung() (bool, <-chan struct{}) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	return k.hung, k.changed
}

func (k *Knobs) disk(db string) Disk {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	return k.disks[foldName(db)]
}

func (k *Knobs) redoOf(db string) (stopped, failing bool) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	return k.redo[foldName(db)], k.redoBad[foldName(db)]
}

// takePlanned returns and clears the injected result for this command.
func (k *Knobs) takePlanned(db string, verb Verb) (planned, bool) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	list := k.next[foldName(db)]
	for n, p := range list {
		if p.verb == verb {
			k.next[foldName(db)] = append(list[:n:n], list[n+1:]...)
			return p, true
		}
	}
	return planned{}, false
}
