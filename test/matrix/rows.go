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
	name string // description of the fault
	// unfit is why the row does not apply to the engine; empty: it applies.
	unfit string
	// Limits of the median outage and of any run's, and of the median time until there is a synchronous mirror again;
	// 0: none.
	limit, most, back time.Duration
	// busy is the limit of the median outage where every core is busy; 0: the row is not run under CPU load.
	busy     time.Duration
	decision decision
	lab      lab
	profile  string // timing; empty: default
	load     int    // sessions of pgbench besides the writers
	pooled   int    // and of one behind PgBouncer, none of whose transactions may fail
	badLine  bool   // answers may arrive late
	// clients replaces the pair's Writers. cuts requires their sessions to the old primary to close before the new
	// one serves.
	clients func(*fleet.Pair) []*fleet.Client
	cuts    bool
	// prepare sets up the primary's host before the fault; check makes additional assertions.
	prepare preparation
	check   func(ctx context.Context, r *run)

	// A row has either a fault with a duration, or an injection.
	fault  fault
	lasts  time.Duration
	inject injection
	// touches lists the affected components. Concurrent random faults touch different ones; a row without any is
	// never drawn.
	touches []component
}

// fault injects a failure and immediately returns its repair function, or nil if it needs none.
type fault func(ctx context.Context, r *run) (repair func() error, err error)

// injection injects a failure and returns after repairing it.
type injection func(ctx context.Context, r *run) error

// preparation changes a host before a row and returns the undo function.
type preparation func(ctx context.Context, h *fleet.Host) (undo func() error, err error)

type component int

// The components that faults affect.
const (
	thePrimary component = iota
	theMirror
	theWitness
)

// decision is the documented response to a fault.
type decision struct {
	text  string // human-readable
	epoch epoch
	right right
	// service while the fault lasts.
	service service
	// servesWithin and stopsWithin are the deadlines, from the fault, for writes to resume or to stop. They are
	// far above the row's limit, which is checked separately.
	servesWithin, stopsWithin time.Duration
}

type epoch int

// Whether the mirror becomes primary.
const (
	stays    epoch = iota
	moves          // once
	sameHost       // no, but the primary may step down and be re-promoted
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

// Whether clients can write while the fault lasts.
const (
	serves     service = iota
	stops              // no writes until the repair
	anyService         // not promised
)

// lab lists the fleet features that a row needs besides namespaces.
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

// Time limits of the rows.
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
	clockLimit      = time.Second     // PostgreSQL's mirror reconnects
	bothLimit       = 6 * time.Second // a new leader waits for the whole lease that the old one may have granted
	serviceLate     = 10 * time.Second
	stopsAfterLease = 3500 * time.Millisecond
)

// Decisions that several rows share.
func takesOver(text string) decision {
	return decision{text: text, epoch: moves, right: anyRight, servesWithin: serviceLate}
}

func staysArmed(text string) decision {
	return decision{text: text, epoch: stays, right: leased, servesWithin: serviceLate}
}

func becomesExposed(text string) decision {
	return decision{text: text, epoch: stays, right: sole, servesWithin: serviceLate}
}

// shortRows returns the rows that every change must pass: the costliest faults, those that need the kernel fence,
// and the features that hide a failover from clients.
func shortRows(engine string) string {
	if engine == onMariaDB {
		return "crash,host,switchover" // the fences are the same
	}
	return "crash,host,isolated,agent-down,switchover,address-agent-down,pgbouncer-switchover"
}

// allRows returns all rows, ordered by cost and grouped by lab.
func allRows(engine string) []row {
	list := slices.Concat(hostRows(), linkRows(), witnessRows(), procedureRows(), adminRows(), processRows(), agentRows(),
		gateRows(), addressRows(), lineRows(), clockRows(), diskRows())
	for i, r := range list {
		if engine == onMariaDB {
			list[i] = forMariaDB(r)
		}
	}
	return list
}

// busyRows returns the rows that are measured with all CPUs busy.
const busyRows = "crash,host,switchover,switchover-paused"

// whileBusy returns the row as it is measured and judged with every core busy.
func (r row) whileBusy() row {
	r.flag, r.name, r.limit = r.flag+"-busy", r.name+"; all CPUs busy", r.busy
	if r.back > 0 {
		r.back = backBusy
	}
	return r
}

// renderedRows returns the rows of the page, including the random faults and the soak.
func renderedRows(engine string) []row {
	list := allRows(engine)
	for _, r := range allRows(engine) {
		if r.busy > 0 {
			list = append(list, r.whileBusy())
		}
	}
	return append(list,
		row{flag: randomRow, name: "random faults in a row, up to three at once", decision: decision{
			text: "no data loss or split brain; re-arms automatically; single faults as above",
		}},
		row{flag: soakRow, name: "jitter and slight packet loss on all links, all CPUs busy", decision: decision{
			text: "no failover; stays armed",
		}},
		row{flag: importSoakRow, name: "full-speed import and rolling node restarts, all CPUs busy", decision: decision{
			text: "no failover; the primary keeps running",
		}})
}

func rowNamed(engine, flag string) (row, bool) {
	list := allRows(engine)
	n := slices.IndexFunc(list, func(r row) bool { return r.flag == flag })
	if n < 0 {
		return row{}, false
	}
	return list[n], true
}

// combineFaults injects several faults at once and repairs them in the same order.
func combineFaults(faults ...fault) fault {
	return func(ctx context.Context, r *run) (func() error, error) {
		var repairs []func() error
		all := func() error {
			var errs []error
			for _, m := range repairs {
				if m != nil {
					errs = append(errs, m())
				}
			}
			return errors.Join(errs...)
		}
		for _, f := range faults {
			m, err := f(ctx, r)
			repairs = append(repairs, m)
			if err != nil {
				return nil, errors.Join(err, all())
			}
		}
		return all, nil
	}
}

// delayFault waits before the fault.
func delayFault(d time.Duration, f fault) fault {
	return func(ctx context.Context, r *run) (func() error, error) {
		if err := clock.Sleep(ctx, d); err != nil {
			return nil, err
		}
		return f(ctx, r)
	}
}

// onHost builds a fault from an action on one host and its undo.
func onHost(which component, do, undo func(*fleet.Host) error) fault {
	return func(_ context.Context, r *run) (func() error, error) {
		h := r.host(which)
		if undo == nil {
			return nil, do(h)
		}
		return func() error { return undo(h) }, do(h)
	}
}

// noError adapts a function that cannot fail.
func noError(do func(*fleet.Host)) func(*fleet.Host) error {
	return func(h *fleet.Host) error {
		do(h)
		return nil
	}
}
