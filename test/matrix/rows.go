package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
)

// row is one line of the matrix.
type row struct {
	flag string
	name string // what is done
	// unfit says why the row makes no sense for the engine; empty: it does.
	unfit string
	// Limits of the median outage and of any run's, and of the median time until there is a synchronous mirror again;
	// 0: none.
	limit, most, back time.Duration
	// busy is the limit of the median outage where every core is busy; 0: the row is not measured so.
	busy     time.Duration
	decision decision
	lab      lab
	profile  string // timing; empty: default
	load     int    // sessions of pgbench besides the writers
	pooled   int    // and of one behind PgBouncer, none of whose transactions may fail
	badLine  bool   // answers may arrive late
	// clients are others than the pair's Writers, and cuts says that their sessions to an old primary must end before the
	// new one serves.
	clients func(*fleet.Pair) []*fleet.Client
	cuts    bool
	// prepare brings the primary's host into the state that the fault befalls, and check adds what else the row promises.
	prepare preparation
	check   func(ctx context.Context, r *run)

	// fault and how long it lasts; without a fault, inject does all and returns when it is mended.
	fault  fault
	lasts  time.Duration
	inject injection
	// touches names what the fault is done to. Random faults at the same time touch different things; a row without
	// is not one of them.
	touches []party
}

// fault is something that befalls the system. It returns at once with what mends it; nil: it mends itself.
type fault func(ctx context.Context, r *run) (mend func() error, err error)

// injection does something, mends it and returns then.
type injection func(ctx context.Context, r *run) error

// preparation changes a host before a row, and says how to undo that after it.
type preparation func(ctx context.Context, h *fleet.Host) (undo func() error, err error)

type party int

// What faults are done to.
const (
	thePrimary party = iota
	theMirror
	theWitness
)

// decision is what the documents say about a fault.
type decision struct {
	says  string // for people
	epoch epoch
	right right
	// service while the fault lasts.
	service service
	// servesWithin is when somebody serves again at the latest, and stopsWithin when nobody does any more; both count
	// from the fault and are far above the limit: that is for the figures.
	servesWithin, stopsWithin time.Duration
}

type epoch int

// Whether the right moves to the mirror.
const (
	stays epoch = iota
	moves       // once
	home        // the primary keeps it, and may have given it back meanwhile
	either
)

type right int

// Whether the primary is exposed meanwhile.
const (
	leased right = iota
	sole
	anyRight
)

type service int

// Whether anybody can write while the fault lasts.
const (
	serves     service = iota
	stops              // nobody, until it is mended
	anyService         // not promised
)

// lab is what a row needs besides namespaces.
type lab struct {
	Lines  bool
	Clocks bool
	Disks  bool
	Gates  bool
	// Address gives the pair a virtual address.
	Address bool
	// Bouncer puts a PgBouncer in front of that.
	Bouncer bool
}

// Limits of the issue.
const (
	crashLimit      = 500 * time.Millisecond
	crashBusy       = 1200 * time.Millisecond
	crashMost       = 3 * time.Second
	hostLimit       = 3500 * time.Millisecond
	hostBusy        = 4 * time.Second
	backLimit       = 5 * time.Second // a synchronous mirror again, after its host's return
	backBusy        = 10 * time.Second
	fastLimit       = 1800 * time.Millisecond
	switchLimit     = 800 * time.Millisecond
	switchBusy      = 1500 * time.Millisecond
	exposeLimit     = 2500 * time.Millisecond
	unnoticed       = 200 * time.Millisecond
	clockLimit      = time.Second     // PostgreSQL's own: the mirror connects anew
	bothLimit       = 6 * time.Second // a new leader waits for the whole lease that the old one may have granted
	serviceLate     = 10 * time.Second
	stopsAfterLease = 3500 * time.Millisecond
)

// Decisions that several rows share.
func takesOver(says string) decision {
	return decision{says: says, epoch: moves, right: anyRight, servesWithin: serviceLate}
}

func nobodyMoves(says string) decision {
	return decision{says: says, epoch: stays, right: leased, servesWithin: serviceLate}
}

func exposes(says string) decision {
	return decision{says: says, epoch: stays, right: sole, servesWithin: serviceLate}
}

// shortRows are those without which no change is taken: what costs most, what only the kernel's fence prevents, and
// what keeps clients from noticing.
func shortRows(engine string) string {
	if engine == onMariaDB {
		return "crash,host,switchover" // the fences are the same
	}
	return "crash,host,isolated,agent-down,switchover,address-agent-down,pgbouncer-switchover"
}

// table are all rows, in the order of their price, those of one laboratory together.
func table(engine string) []row {
	list := slices.Concat(hostRows(), linkRows(), witnessRows(), procedureRows(), peopleRows(), processRows(), agentRows(),
		gateRows(), addressRows(), lineRows(), clockRows(), diskRows())
	for i, r := range list {
		if engine == onMariaDB {
			list[i] = forMariaDB(r)
		}
	}
	return list
}

// busyRows are what is measured with every core busy.
const busyRows = "crash,host,switchover,switchover-paused"

// whileBusy is the row as it is measured and judged with every core busy.
func (r row) whileBusy() row {
	r.flag, r.name, r.limit = r.flag+"-busy", r.name+"; every core busy", r.busy
	if r.back > 0 {
		r.back = backBusy
	}
	return r
}

// rendered are the rows of the document: the random faults and the soak are no faults of their own.
func rendered(engine string) []row {
	list := table(engine)
	for _, r := range table(engine) {
		if r.busy > 0 {
			list = append(list, r.whileBusy())
		}
	}
	return append(list,
		row{flag: randomRow, name: "random faults in a row, up to three at once", decision: decision{
			says: "nothing lost, nobody twice, armed again by itself; single faults decided as above",
		}},
		row{flag: soakRow, name: "soak: every cable with jitter and a little loss, every core busy", decision: decision{
			says: "nobody moves, nobody is exposed",
		}})
}

func rowNamed(engine, flag string) (row, bool) {
	list := table(engine)
	n := slices.IndexFunc(list, func(r row) bool { return r.flag == flag })
	if n < 0 {
		return row{}, false
	}
	return list[n], true
}

// together does several faults at once and mends them in the order of their doing.
func together(faults ...fault) fault {
	return func(ctx context.Context, r *run) (func() error, error) {
		var mends []func() error
		all := func() error {
			var errs []error
			for _, m := range mends {
				if m != nil {
					errs = append(errs, m())
				}
			}
			return errors.Join(errs...)
		}
		for _, f := range faults {
			m, err := f(ctx, r)
			mends = append(mends, m)
			if err != nil {
				return nil, errors.Join(err, all())
			}
		}
		return all, nil
	}
}

// after waits before the fault.
func after(d time.Duration, f fault) fault {
	return func(ctx context.Context, r *run) (func() error, error) {
		if err := clock.Sleep(ctx, d); err != nil {
			return nil, err
		}
		return f(ctx, r)
	}
}

// onHost makes a fault of something that is done to one host and undone.
func onHost(which party, do, undo func(*fleet.Host) error) fault {
	return func(_ context.Context, r *run) (func() error, error) {
		h := r.host(which)
		if undo == nil {
			return nil, do(h)
		}
		return func() error { return undo(h) }, do(h)
	}
}

// sure makes a function that cannot fail one that could.
func sure(do func(*fleet.Host)) func(*fleet.Host) error {
	return func(h *fleet.Host) error {
		do(h)
		return nil
	}
}
