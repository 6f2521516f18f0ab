package whole

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/test/fake/raftstoretest"
)

// database is one copy of a small replicated database: its disk and, if running, its process. It outlives agents.
// All fields are guarded by world.mu, so that two copies can be compared atomically.
type database struct {
	w       *world
	books   *commitChecker
	name    string // of its host
	net     *raftstoretest.Host
	address string
	port    int
	exits   chan engine.Exit

	// The disk.
	data   bool
	system string
	log    []uint64 // commit IDs, ascending
	eras   []era

	// The process.
	running  bool
	run      int
	primary  bool
	held     bool   // commits wait for the mirror's flush
	peer     string // the host whose flush they wait for
	draining bool   // handing over: accepts no new commits
	hung     bool   // neither responds nor acknowledges
	waiting  []*commit
	listener net.Listener
	feeds    map[*feed]bool // connections of mirrors
	feed     *feed          // the synchronous one
	receiver *receiver      // as a mirror

	promotes int
	onOpen   func() // called when it starts accepting writes
	turns    []accessChange
	tasks    sync.WaitGroup
}

// era is the timeline of one promotion. Two copies agree up to the end of their last common era.
type era struct {
	Timeline uint64
	From     int // index into the log
}

// accessChange records that the database started or stopped accepting writes.
type accessChange struct {
	at   time.Duration
	open bool
	why  string
}

// commit is a client that waits for its acknowledgement.
type commit struct {
	id   uint64
	end  int // the log's length including this commit
	done chan bool
}

func (w *world) newDatabase(b *commitChecker, host string, port int) *database {
	d := &database{
		w: w, books: b, name: host, net: w.net.Host(host + "-db"), port: port,
		address: net.JoinHostPort(host+"-db", strconv.Itoa(port)),
		exits:   make(chan engine.Exit, 16), held: true,
	}
	b.copies = append(b.copies, d)
	return d
}

// isOpen reports whether clients can commit here, or could once the process resumes.
func (d *database) isOpen() bool { return d.running && d.primary }

// start starts the process as a read-only standby. Called with world.mu held.
func (d *database) start() {
	if d.running {
		return
	}
	l, err := d.net.Listen(d.port)
	if err != nil {
		d.w.t.Errorf("database of %s: %v", d.name, err)
		return
	}
	d.run++
	d.running, d.primary, d.held, d.draining, d.hung = true, false, true, false, false
	d.listener, d.feeds, d.feed = l, map[*feed]bool{}, nil
	d.tasks.Go(func() { d.acceptMirrors(l) })
}

// stopProcess stops the process unconditionally. Called with world.mu held.
func (d *database) stopProcess(why string) {
	if !d.running {
		return
	}
	if d.primary {
		d.recordAccess(false, why)
	}
	d.running, d.primary, d.hung = false, false, false
	_ = d.listener.Close()
	for f := range d.feeds {
		_ = f.conn.Close()
	}
	d.feed = nil
	d.stopFollowing()
	for _, c := range d.waiting {
		c.done <- false
	}
	d.waiting = nil
}

func (d *database) recordAccess(open bool, why string) {
	d.turns = append(d.turns, accessChange{at: d.w.now(), open: open, why: why})
	d.w.logf("%s: writable: %v (%s)", d.name, open, why)
}

// becomePrimary promotes the database. Called with world.mu held.
func (d *database) becomePrimary(peer string) {
	d.start()
	d.held, d.peer = true, peer
	if d.primary {
		return
	}
	d.stopFollowing()
	d.promotes++
	d.w.timelines++
	d.eras = append(d.eras, era{Timeline: d.w.timelines, From: len(d.log)})
	d.primary = true
	d.recordAccess(true, "promoted")
	d.books.checkOpening(d)
	if d.onOpen != nil {
		d.onOpen()
	}
}

// write commits once, waits for the outcome, and reports whether the commit was acknowledged.
func (d *database) write() bool {
	_, ok := d.commit()
	return ok
}

func (d *database) commit() (id uint64, acknowledged bool) {
	d.w.mu.Lock()
	if !d.isOpen() || d.draining || d.hung {
		d.w.mu.Unlock()
		return 0, false
	}
	d.books.next++
	c := &commit{id: d.books.next, end: len(d.log) + 1, done: make(chan bool, 1)}
	d.log = append(d.log, c.id)
	d.waiting = append(d.waiting, c)
	d.ackCommits()
	for f := range d.feeds {
		f.kick()
	}
	d.w.mu.Unlock()
	return c.id, <-c.done
}

// ackCommits acknowledges the commits that need not wait any longer. Called with world.mu held, after every
// relevant change.
func (d *database) ackCommits() {
	if !d.isOpen() || d.hung {
		return
	}
	end := len(d.log)
	if d.held {
		end = d.mirrorHas()
	}
	n := 0
	for _, c := range d.waiting {
		if c.end > end {
			break
		}
		d.books.recordAck(d, c.id)
		c.done <- true
		n++
	}
	d.waiting = d.waiting[n:]
}

// mirrorHas returns the log length that the peer is known to have flushed.
func (d *database) mirrorHas() int {
	if d.feed == nil || d.feed.from != d.peer {
		return 0
	}
	return d.feed.flushed
}

// currentState returns the result of a health check. Called with world.mu held.
func (d *database) currentState() engine.State {
	st := engine.State{Running: d.running, Data: engine.DataEmpty, SystemID: d.system}
	st.MaxReplicas = 8
	if d.data {
		st.Data, st.Promotable = engine.DataPresent, true
	} else {
		st.NotPromotable = "no usable data"
	}
	st.Position = engine.Position{Timeline: d.timeline(), Offset: uint64(len(d.log))}
	if !d.running {
		return st
	}
	st.Run = fmt.Sprint("run-", d.run)
	st.Role, st.Replayed = engine.RoleMirror, st.Position
	st.Following = d.receiver != nil && d.receiver.live
	if d.primary {
		st.Role, st.Following, st.Commits = engine.RolePrimary, false, engine.CommitsAlone
		if d.held {
			st.Commits = engine.CommitsHeld
		}
		if d.feed != nil {
			st.Mirror.Attached = true
			st.Mirror.Flushed = engine.Position{Timeline: d.timeline(), Offset: uint64(d.feed.flushed)}
		}
	}
	return st
}

func (d *database) timeline() uint64 {
	if len(d.eras) == 0 {
		return 0
	}
	return d.eras[len(d.eras)-1].Timeline
}

// commonPrefix returns the length of the prefix shared with a log that has the given eras and length.
func (d *database) commonPrefix(eras []era, length int) int {
	endOf := func(eras []era, i, length int) int {
		if i+1 < len(eras) {
			return eras[i+1].From
		}
		return length
	}
	common := 0
	for i := range min(len(eras), len(d.eras)) {
		if eras[i] != d.eras[i] {
			break
		}
		common = min(endOf(eras, i, length), endOf(d.eras, i, len(d.log)))
	}
	return common
}

// rewind drops what the primary does not have. Called with world.mu held.
func (d *database) rewind(keep int) {
	if keep < len(d.log) {
		d.books.checkDiscarded(d, d.log[keep:])
		d.w.logf("%s: rewinds %d commits", d.name, len(d.log)-keep)
	}
	d.log = slices.Clip(d.log[:keep])
}

// crash acts like kill -9. The agent is notified a millisecond later.
func (d *database) crash() {
	d.w.mu.Lock()
	defer d.w.mu.Unlock()
	run := d.currentState().Run
	d.stopProcess("crashed")
	time.AfterFunc(time.Millisecond, func() { d.exits <- engine.Exit{Run: run, Reason: "killed"} })
}

// setHung suspends the process like SIGSTOP, or resumes it.
func (d *database) setHung(yes bool) {
	d.w.mu.Lock()
	defer d.w.mu.Unlock()
	d.hung = yes && d.running
	d.ackCommits()
	for f := range d.feeds {
		f.kick()
	}
}

// changesSince lists the access changes at or after an instant.
func (d *database) changesSince(from time.Duration) []accessChange {
	d.w.mu.Lock()
	defer d.w.mu.Unlock()
	i := slices.IndexFunc(d.turns, func(t accessChange) bool { return t.at >= from })
	if i < 0 {
		return nil
	}
	return slices.Clone(d.turns[i:])
}

func (d *database) isServing() bool {
	d.w.mu.Lock()
	defer d.w.mu.Unlock()
	return d.isOpen()
}
