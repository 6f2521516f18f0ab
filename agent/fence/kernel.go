package fence

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// LevelKernel closes the database's port in the kernel's packet filter. Traffic is allowed by a set element with
// a timeout, so the port closes, including established connections, even if the agent dies or hangs.
//
// Limitations:
//   - Clients on Unix sockets bypass the packet filter and are not fenced.
//   - A database in its own network namespace (a container) is not fenced.
//   - Kernel timeouts pause during suspend, but the lease clock does not. After a resume the agent closes the
//     port within 100 ms, and there is no guarantee for that gap.
//   - A ruleset change blocks other changes in the kernel. A change that takes longer than a lease (several
//     hundred thousand elements) lets the lease expire.
//   - A partner with a local address cannot be distinguished from clients: see [Kernel.Guard].
const LevelKernel Level = "kernel"

// Service holds the parameters of one instance's rules.
type Service struct {
	Name        string       // the instance
	Addresses   []netip.Addr // where the database listens; none: every address of the host
	Port        uint16
	Partners    []netip.Addr // addresses of the partner's host, which replication comes from
	PartnerPort uint16       // where the partner's database listens; 0: not known
	// Barred are further databases that this host's programs must not reach while it accepts writes, because their fences
	// may still admit this host as a partner. They get no exemption here. Addresses of this host are ignored.
	Barred []netip.AddrPort
}

// Right is a write lease: clients are admitted until it expires. The zero value admits none.
type Right struct {
	Until   lease.Instant
	Endless bool
}

// StartService is an instance to fence at startup, with its known lease.
//
// If the table already has its rules, the state from the previous run is kept. A closed port stays closed. A
// timed opening lasts until it expires, but no longer than Right. An opening without expiry is kept only if Right
// is endless too, and is otherwise replaced by Right. An instance without rules gets Right.
type StartService struct {
	Service Service
	Right   Right
}

// KernelOptions configure a Kernel. Table and Clock are required.
type KernelOptions struct {
	Table  string                     // inet family, exclusive to this agent
	Clock  func() lease.Instant       // reads the boot-time clock
	Alarm  clock.Alarm[lease.Instant] // on Clock, stopped by the Kernel; nil: a polling alarm
	Logger *slog.Logger
	// Services are the instances to fence. Rules of unknown instances stay, because opening their ports would be
	// unsafe. Those ports are closed or close on expiry; LetGo removes the rules.
	Services []StartService

	seams
}

// seams holds the dependencies that tests replace.
type seams struct {
	netns     int                                  // descriptor of the network namespace; 0: the current one
	at        func(step string)                    // is called between the steps of a renewal
	addresses func() ([]netip.Addr, error)         // of this host
	dial      func(KernelOptions) (ruleset, error) // opens the kernel's rules
}

// ruleset is the kernel's packet filter. Only the fence's goroutine uses it. Any call may block while another
// program holds the kernel's mutex.
type ruleset interface {
	// shut closes the services now.
	shut(services []Service) error
	// renew adds an expiring token to the kernel, gets the desired states, and applies them in a transaction that
	// fails if the token has expired.
	renew(states func() []state) error
	// listInstances returns the instances that have rules in the table, open or not. A missing table has none.
	listInstances() ([]Shown, error)
	// installRules applies the plan in one transaction. Existing sets keep their elements unless [state.replaces]
	// is true; new sets are filled from the plan, guarded by a token as in renew. Rules of other instances stay,
	// but their elements without expiry are removed.
	installRules(plan func() plan) error
	// destroySockets resets the client connections of the service that have data left to send.
	destroySockets(s Service) error
	// withholdSessions destroys the discarded connections, and drops the data for exactly the withheld ones and those
	// that it could not destroy. It returns the latter.
	withholdSessions(s Service, withheld, discarded lease.Sessions) (lease.Sessions, error)
	// listWithheldSessions returns the connections whose data is dropped.
	listWithheldSessions(s Service) (lease.Sessions, error)
	// checkIntact returns errLost if the rules differ from those that installRules created.
	checkIntact() error
	// changes signals any change of the rules, including the fence's own.
	changes() <-chan struct{}
	close() error
}

// state is the kernel state to set for a service. Without endless or time left, the port is closed.
type state struct {
	service  Service
	left     time.Duration
	endless  bool
	readers  bool // only a mirror's readers are admitted
	withheld bool // data to clients is dropped
	// fresh means that this process has not installed the rules yet, so open elements are from an earlier one.
	// timed means that the known lease expires.
	fresh, timed bool
}

// plan is the input of installRules.
type plan struct {
	states []state
	letGo  []string // instances whose rules are removed
}

// Errors of the kernel fence, with their remedies.
var (
	ErrNotPermitted = errors.New("the kernel refuses it: the agent needs the capability CAP_NET_ADMIN (run it as root, " +
		"or add AmbientCapabilities=CAP_NET_ADMIN to its unit)")
	ErrNoTables = errors.New("this kernel has no nf_tables: load the module nf_tables (modprobe nf_tables), or use " +
		"another fence")
	ErrNoExpression = errors.New("this kernel's nf_tables lacks something that the fence needs: load the modules " +
		"nft_reject_inet and nf_tables_inet, or use a newer kernel")
	ErrDoesNotCut = errors.New("the kernel accepts the rules but they do not cut connections; use another fence and " +
		"report this")
	ErrPartnerHere = errors.New("the partner has an address of this same host: the kernel cannot distinguish it from " +
		"clients")
	// ErrTryingOn means that the kernel has not applied a change yet. The fence retries until the change is
	// applied or superseded.
	ErrTryingOn = errors.New("not applied by the kernel yet, retrying")
	errTokenOut = errors.New("the kernel was too slow: the token ran out, so nothing was opened")
	errLost     = errors.New("another program changed or removed the fence's rules")
	// errNoAnswer can also mean that this process has stalled, or that the kernel is loading its modules.
	errNoAnswer = errors.New("no answer from the kernel")
)

const (
	// tokenLife bounds how late an opening may take effect after its clock was read, whatever stops the process
	// or delays the kernel. An element may outlive its lease by as much, so it must fit into lease.FenceTime
	// with room for the kernel's own work.
	tokenLife = 100 * time.Millisecond
	// shortestOpening is the minimum element timeout. The kernel rounds down to ticks (10 ms at most), and treats
	// zero ticks as no expiry.
	shortestOpening = 20 * time.Millisecond
	// shutTimeout and guardTimeout bound how long a caller waits for the kernel.
	shutTimeout  = 50 * time.Millisecond
	guardTimeout = 500 * time.Millisecond
	// retryDelay is short, because a failure may leave a port open that must be closed.
	retryDelay = 10 * time.Millisecond
	// startTries limits the attempts to start on a temporarily slow host.
	startTries = 10
	// checkInterval bounds how long an external rule change goes unnoticed if the kernel reports neither the
	// change nor a lost notification.
	checkInterval = 5 * time.Second
)

// target is the desired state of one service, and how much of it the kernel has applied.
type target struct {
	service   Service
	right     Right
	readers   bool
	number    uint64 // of the latest Open, OpenForReads or Shut
	done      uint64 // the latest number applied by the kernel
	needsShut bool   // the kernel may still have an element without a valid lease
	endless   bool   // the kernel may have an element without expiry
	fresh     bool   // rules not installed yet
	withheld  withheldAnswers
	sessions  withheldSessions
}

func (w *target) isLive(now lease.Instant) bool {
	return !w.withheld.discarding && (w.right.Endless || w.right.Until > now)
}

// stateAt returns the desired state at an instant. A nearly expired lease counts as expired: see shortestOpening.
func (w *target) stateAt(now lease.Instant) state {
	if w.withheld.discarding {
		return state{service: w.service, fresh: w.fresh, timed: true}
	}
	s := state{
		service: w.service, readers: w.readers, endless: w.right.Endless, fresh: w.fresh,
		timed: !w.right.Endless && w.right.Until != 0, withheld: w.withheld.active,
	}
	if left := w.right.Until.Sub(now); !s.endless && w.right.Until > now && left >= shortestOpening {
		s.left = left
	}
	return s
}

// KernelStats holds diagnostic counters.
type KernelStats struct {
	Rebuilt      int           // external rule changes detected
	Late         int           // renewals retried after a failure or an expired token
	LongestDelay time.Duration // of a renewal, from reading the clock to the kernel's answer
}

// Kernel manages the rules of all fenced instances of this host in one table. It is safe for concurrent use.
//
// One goroutine applies the latest desired state, so renewals coalesce and an Open is never applied after a later
// Shut.
type Kernel struct {
	ctx   context.Context // for logging; only Close stops the fence
	o     KernelOptions
	rules ruleset

	mu           sync.Mutex
	targets      map[string]*target
	releasing    map[string]uint64 // instances to release, with the generation that releases them
	generation   uint64            // counts changes of the services
	installed    uint64            // the installed generation
	err          error             // of the latest pass
	failingSince lease.Instant     // when the failures began
	busySince    lease.Instant     // start of the current pass; 0: none
	stats        KernelStats
	passDone     chan struct{} // closed at the end of a pass

	wake  chan struct{}
	done  chan struct{}
	ended sync.WaitGroup

	checked lease.Instant // owned by run
	recheck bool          // owned by run: check the rules in the next pass
	lost    bool          // owned by run: the rules were changed externally and are not restored yet
	warned  bool          // owned by run: a persistent failure was logged
}

// Shown is the state of one instance, read from the kernel.
type Shown struct {
	Instance string
	Port     uint16
	Open     bool          // clients are admitted
	Readers  bool          // only as a mirror's readers
	Endless  bool          // open until Shut
	Left     time.Duration // otherwise, the remaining time
	Withheld bool          // answers to clients are withheld, or were when the port closed
}

// normalizeService returns the service with its addresses sorted and in their on-the-wire form.
func normalizeService(s Service, own []netip.Addr) Service {
	var barred []netip.AddrPort
	for _, b := range s.Barred {
		if a := b.Addr().Unmap().WithZone(""); a.IsValid() && !isHere(a, own) {
			barred = append(barred, netip.AddrPortFrom(a, b.Port()))
		}
	}
	slices.SortFunc(barred, netip.AddrPort.Compare)
	s.Barred = slices.Compact(barred)
	s.Addresses, s.Partners = plainAddresses(s.Addresses), plainAddresses(s.Partners)
	return s
}

func plainAddresses(list []netip.Addr) []netip.Addr {
	var out []netip.Addr
	for _, a := range list {
		out = append(out, a.Unmap().WithZone(""))
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

func sameService(a, b Service) bool {
	return a.Port == b.Port && a.PartnerPort == b.PartnerPort &&
		slices.Equal(a.Addresses, b.Addresses) && slices.Equal(a.Partners, b.Partners) && slices.Equal(a.Barred, b.Barred)
}

// Guard installs the instance's rules. After it returns, the port is closed except as Open allows. An instance
// without rules is opened for r in the same transaction, so clients under a valid lease are not cut; leftovers of
// an earlier run are handled as in [StartService]. Otherwise r is ignored and an open port stays open. Rules are
// replaced only if the service has changed.
//
// After [ErrTryingOn] it keeps retrying. After any other error, such as [ErrPartnerHere], nothing has changed:
// existing rules still follow Open, Shut and LetGo.
func (k *Kernel) Guard(s Service, r Right) error {
	own, err := k.o.addresses()
	if err != nil {
		return fmt.Errorf("instance %s: read the addresses of this host: %w", s.Name, err)
	}
	s = normalizeService(s, own)
	if err := checkService(s, own); err != nil {
		return fmt.Errorf("instance %s: %w", s.Name, err)
	}
	k.mu.Lock()
	w := k.targets[s.Name]
	switch {
	case w == nil:
		_, releasing := k.releasing[s.Name] // its old rules may still be installed and open
		k.targets[s.Name] = &target{
			service: s, right: r, needsShut: r != Right{} || releasing, endless: r.Endless || releasing, fresh: true,
		}
		delete(k.releasing, s.Name)
		k.generation++
	case !sameService(w.service, s):
		w.service = s
		k.generation++
	}
	generation := k.generation
	k.mu.Unlock()
	err = k.waitUntil(guardTimeout, "its rules are not installed", func() bool { return k.installed >= generation })
	if err != nil {
		return fmt.Errorf("instance %s: %w", s.Name, err)
	}
	return nil
}

// Open admits all clients until the lease expires. It does not block, and takes effect within 100 ms of reading
// the clock or not at all. It is ignored for an instance without rules.
func (k *Kernel) Open(name string, r Right) { _, _ = k.requestState(name, r, false) }

// OpenForReads admits a mirror's readers until the given instant, replacing any earlier Open. It does not block.
func (k *Kernel) OpenForReads(name string, until lease.Instant) {
	_, _ = k.requestState(name, Right{Until: until}, true)
}

// OpenNow is like Open, but waits until the kernel has applied this request or a later one. After 50 ms it
// returns an error and keeps retrying ([ErrTryingOn]). It fails for an instance without rules.
func (k *Kernel) OpenNow(name string, r Right) error {
	number, ok := k.requestState(name, r, false)
	if !ok {
		return fmt.Errorf("instance %s has no rules in the kernel's fence; nothing was opened or bounded", name)
	}
	return k.awaitApplied(name, number, "its port is not opened as requested")
}

// Bounded reports whether the instance's port is certain to close by itself, even if this process dies. It is
// also true without rules. After a request without expiry it is false until the kernel confirms a later one with
// expiry, or a Shut.
func (k *Kernel) Bounded(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	w := k.targets[name]
	return w == nil || !w.endless
}

// requestState records the desired state and returns its sequence number. ok is false for an instance without
// rules.
func (k *Kernel) requestState(name string, r Right, readers bool) (number uint64, ok bool) {
	now := k.o.Clock()
	k.mu.Lock()
	defer k.mu.Unlock()
	w := k.targets[name]
	if w == nil {
		return 0, false
	}
	w.reviewWithheld(now) // the former lease may have expired unnoticed
	w.right = r
	w.readers = readers
	w.needsShut = true
	w.reviewWithheld(now)
	w.endless = w.endless || r.Endless
	w.number++
	k.wakeLoop()
	return w.number, true
}

// awaitApplied waits until the kernel has applied the given request or a later one.
func (k *Kernel) awaitApplied(name string, number uint64, unmet string) error {
	err := k.waitUntil(shutTimeout, unmet, func() bool {
		w := k.targets[name]
		return w == nil || w.done >= number
	})
	if err != nil {
		return fmt.Errorf("instance %s: %w", name, err)
	}
	return nil
}

// Shut closes the instance's port and waits until the kernel has applied that. After 50 ms it returns an error
// and keeps retrying ([ErrTryingOn]) until it succeeds or Open is called. It fails for an instance without rules,
// whose port stays open.
func (k *Kernel) Shut(name string) error {
	number, ok := k.requestState(name, Right{}, false)
	if !ok {
		return fmt.Errorf("instance %s has no rules in the kernel's fence; nothing was closed", name)
	}
	return k.awaitApplied(name, number, "its port is not closed")
}

// LetGo removes the instance's rules, including those of an earlier run, so all clients pass. It is for a removed
// pair; nothing else removes rules. After [ErrTryingOn] it keeps retrying.
func (k *Kernel) LetGo(name string) error {
	k.mu.Lock()
	delete(k.targets, name)
	k.generation++
	generation := k.generation
	k.releasing[name] = generation
	k.mu.Unlock()
	err := k.waitUntil(guardTimeout, "its rules are still installed", func() bool { return k.installed >= generation })
	if err != nil {
		return fmt.Errorf("instance %s: %w", name, err)
	}
	return nil
}

// Healthy returns an error if the rules may differ from the desired state. It ignores failures shorter than
// lease.FenceTime.
func (k *Kernel) Healthy() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.o.Clock()
	if k.err == nil && k.busySince != 0 && now.Sub(k.busySince) >= lease.FenceTime {
		return fmt.Errorf("the kernel has not answered for %v; another program may be changing a large ruleset",
			now.Sub(k.busySince).Round(time.Millisecond))
	}
	if k.err != nil && now.Sub(k.failingSince) < lease.FenceTime {
		return nil
	}
	return k.err
}

// Stats returns the counters since startup.
func (k *Kernel) Stats() KernelStats {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.stats
}

// Close leaves the table in place for the next start, and open ports close on expiry. Recent requests may not
// have been applied.
func (k *Kernel) Close() error {
	close(k.done)
	k.ended.Wait()
	return k.rules.close()
}

// waitUntil wakes the goroutine and waits until met returns true. met is called with the mutex held.
func (k *Kernel) waitUntil(timeout time.Duration, unmet string, met func() bool) error {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		k.mu.Lock()
		ok := met()
		passDone := k.passDone
		err := k.err
		k.mu.Unlock()
		if ok {
			return nil
		}
		k.wakeLoop()
		select {
		case <-passDone:
		case <-timer.C:
			if err == nil {
				err = fmt.Errorf("the kernel has not answered within %v", timeout)
			}
			return fmt.Errorf("%s: %w: %w", unmet, ErrTryingOn, err)
		case <-k.done:
			return errors.New("the kernel fence is already closed")
		}
	}
}

func (k *Kernel) wakeLoop() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}
