// Package resolver keeps name servers off the paths of a lease, an election and a failover. It resolves host names in
// the background, for every program.
//
// It guarantees:
//   - Once a name has an address, nothing waits for a name server or a disk again. The last known addresses are used
//     until a lookup returns others. They survive a failed lookup and, with [Options.File], a restart.
//   - Each name is resolved on its own, and a lookup outlives the call that began it.
//   - Every dial refreshes its name, so the next attempt finds a host that has moved.
//
// It does not guarantee that an address still belongs to its host: the caller must authenticate the peer. The first use
// of a name waits for its lookup, so programs pass the names that they will need to [Resolver.Prefetch].
package resolver

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// LookupTimeout lets the system's resolver pass over two dead name servers, at 5 s each, for several search domains.
	LookupTimeout = time.Minute
	// A name is resolved every refreshInterval. After a failure, and while it is dialed, it is resolved as often as
	// every minLookupInterval.
	refreshInterval   = 30 * time.Second
	minLookupInterval = time.Second
	// StartupTimeout is how long a start waits to confirm saved addresses. It is enough for a healthy name server, and a
	// small part of a lease.
	StartupTimeout = 100 * time.Millisecond
	// prepareTimeout outlasts two dead name servers.
	prepareTimeout = 12 * time.Second
	// unusedTimeout is how long a name is kept after its last use.
	unusedTimeout = time.Hour
)

// LookupFunc returns a host's addresses.
type LookupFunc = func(ctx context.Context, host string) ([]netip.Addr, error)

// Options configure a [Resolver]. All are optional.
type Options struct {
	// File keeps the addresses for the next process.
	File string
	// ReadOnlyFile supplies the names that File lacks.
	ReadOnlyFile string
	Lookup       LookupFunc // nil: the system's resolver
	OnChange     func()     // called from the background when a name has other addresses than before
}

// Resolver holds the last known addresses. It is safe for concurrent use.
//
// A nil Resolver suits a command that runs once: its Lookup and Dial ask the system's resolver each time.
type Resolver struct {
	o       Options
	ctx     context.Context // ends with Close
	stop    context.CancelFunc
	running sync.WaitGroup
	unsaved chan struct{} // signaled when the file is out of date

	mu    sync.Mutex // never held during I/O
	names map[string]*name
}

// name is one host name. Resolver.mu guards its fields.
type name struct {
	addresses []netip.Addr  // the one that last accepted a connection first; replaced, never modified
	err       error         // of the latest lookup
	used      time.Time     // when a caller last asked for it
	listening bool          // this process listens on it, so its next start needs it however long it goes unused
	staleFrom time.Time     // when the first lookup since the last successful one began; zero if none has
	updated   chan struct{} // closed and replaced when a lookup ends
	checked   chan struct{} // closed when the first lookup of this process ends
	refresh   chan struct{} // requests a lookup
}

// New loads the saved addresses and begins to refresh them. The caller must call Close.
func New(o Options) *Resolver {
	if o.Lookup == nil {
		o.Lookup = lookupSystem
	}
	r := &Resolver{o: o, unsaved: make(chan struct{}, 1), names: map[string]*name{}}
	r.ctx, r.stop = context.WithCancel(context.Background()) //nolint:forbidigo // Lookups outlive their callers.
	saved := loadFiles(o.ReadOnlyFile, o.File)
	r.mu.Lock()
	defer r.mu.Unlock()
	for host, addresses := range saved {
		r.useLocked(host).addresses = addresses
	}
	if o.File != "" {
		r.running.Go(r.keepFile)
	}
	return r
}

// Prepare returns a resolver for a command whose own timeouts are shorter than that of a dead name server. It returns
// once the hosts of addresses (host:port) have been looked up, or after prepareTimeout. The caller must call Close.
func Prepare(ctx context.Context, addresses ...string) *Resolver {
	ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	r := New(Options{})
	r.Prefetch(addresses...)
	r.AwaitLookups(ctx)
	return r
}

// Close ends the lookups and completes the file. The known addresses remain usable.
func (r *Resolver) Close() {
	if r == nil {
		return
	}
	r.mu.Lock()
	r.stop()
	r.mu.Unlock()
	r.running.Wait()
}

type contextKey struct{}

// NewContext returns a context that carries r to the code that opens connections, such as an engine.
func NewContext(ctx context.Context, r *Resolver) context.Context {
	return context.WithValue(ctx, contextKey{}, r)
}

// FromContext returns the resolver that ctx carries, or nil.
func FromContext(ctx context.Context) *Resolver {
	r, _ := ctx.Value(contextKey{}).(*Resolver)
	return r
}

// Addresses returns the known addresses of hosts, sorted, without waiting. A new name is resolved in the background.
func (r *Resolver) Addresses(hosts ...string) []netip.Addr {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []netip.Addr
	for _, host := range hosts {
		if ip, err := netip.ParseAddr(host); err == nil {
			all = append(all, ip.Unmap())
		} else if isName(host) {
			all = append(all, r.useLocked(host).addresses...)
		}
	}
	return sortAddresses(all)
}

// Prefetch keeps the hosts of addresses (host:port) resolved for the next hour. It does not wait.
func (r *Resolver) Prefetch(addresses ...string) { r.Addresses(listNames(addresses)...) }

// AwaitLookups returns when every name so far has been looked up once, or ctx has ended.
func (r *Resolver) AwaitLookups(ctx context.Context) {
	r.mu.Lock()
	names := slices.Collect(maps.Values(r.names))
	r.mu.Unlock()
	for _, n := range names {
		select {
		case <-n.checked:
		case <-ctx.Done():
		}
	}
}

// Lookup returns the known addresses of a host, with the one that last accepted a connection first, and requests a
// refresh. It waits only if no lookup of the name has ended yet.
func (r *Resolver) Lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip.Unmap()}, nil
	}
	if r == nil {
		return lookupAddresses(ctx, lookupSystem, host)
	}
	r.mu.Lock()
	n := r.useLocked(host)
	known := slices.Clone(n.addresses)
	r.mu.Unlock()
	signal(n.refresh)
	if len(known) > 0 {
		return known, nil
	}
	select {
	case <-n.checked:
	case <-r.ctx.Done():
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, noAnswerError(host, ctx.Err())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(n.addresses) == 0 {
		return nil, n.err
	}
	return slices.Clone(n.addresses), nil
}

// useLocked returns a host's entry, and starts its lookups if it is new.
func (r *Resolver) useLocked(host string) *name {
	n := r.names[host]
	if n == nil {
		n = &name{updated: make(chan struct{}), refresh: make(chan struct{}, 1)}
		n.checked, r.names[host] = n.updated, n
		if r.ctx.Err() == nil {
			r.running.Go(func() { r.keepResolved(host, n) })
		}
	}
	n.used = clock.Now()
	return n
}

// keepResolved refreshes one name until it is no longer used.
func (r *Resolver) keepResolved(host string, n *name) {
	for backoff := minLookupInterval; r.beginLookup(host, n); {
		ctx, cancel := context.WithTimeout(r.ctx, LookupTimeout)
		found, err := lookupAddresses(ctx, r.o.Lookup, host)
		cancel()
		if r.endLookup(n, found, err) && r.o.OnChange != nil {
			r.o.OnChange()
		}
		interval := refreshInterval
		if err == nil {
			backoff = minLookupInterval
		} else {
			interval = backoff
			backoff = min(2*backoff, refreshInterval)
		}
		if clock.Sleep(r.ctx, minLookupInterval) != nil {
			return
		}
		select {
		case <-r.ctx.Done():
			return
		case <-n.refresh:
		case <-time.After(interval - minLookupInterval):
		}
	}
}

// beginLookup reports false, and forgets the name, if it is no longer used.
func (r *Resolver) beginLookup(host string, n *name) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !n.listening && clock.Since(n.used) > unusedTimeout {
		delete(r.names, host)
		signal(r.unsaved)
		return false
	}
	select {
	case <-n.refresh: // this lookup serves the request
	default:
	}
	n.staleFrom = cmp.Or(n.staleFrom, clock.Now())
	return true
}

// endLookup records a result and reports whether the addresses have changed. Any failure keeps the former addresses,
// also "no such host": a damaged zone must not separate hosts that can still reach each other.
func (r *Resolver) endLookup(n *name, found []netip.Addr, err error) (changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(n.updated)
	n.updated = make(chan struct{})
	n.err = err
	if err != nil {
		return false
	}
	n.staleFrom = time.Time{}
	if slices.Equal(sortAddresses(found), sortAddresses(n.addresses)) {
		return false // name servers rotate their answers
	}
	if len(n.addresses) > 0 {
		found = moveToFront(found, n.addresses[0])
	}
	n.addresses = found
	signal(r.unsaved)
	return true
}

func lookupSystem(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

// lookupAddresses returns distinct addresses in the order of lookup, or an error if there are none. They have no IPv6
// zone, because callers compare them with the addresses of peers and interfaces.
func lookupAddresses(ctx context.Context, lookup LookupFunc, host string) (addresses []netip.Addr, err error) {
	found, err := lookup(ctx, host)
	if err != nil {
		return nil, err
	}
	for _, ip := range found {
		if ip = ip.Unmap().WithZone(""); !slices.Contains(addresses, ip) {
			addresses = append(addresses, ip)
		}
	}
	if len(addresses) == 0 {
		return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
	}
	return addresses, nil
}

func noAnswerError(host string, cause error) error {
	return &net.DNSError{Name: host, Err: "the name server has not answered yet", IsTimeout: true, UnwrapErr: cause}
}

func sortAddresses(addresses []netip.Addr) []netip.Addr {
	return slices.Compact(slices.SortedFunc(slices.Values(addresses), netip.Addr.Compare))
}

// moveToFront does not modify addresses.
func moveToFront(addresses []netip.Addr, first netip.Addr) []netip.Addr {
	i := slices.Index(addresses, first)
	if i <= 0 {
		return addresses
	}
	return slices.Concat([]netip.Addr{first}, addresses[:i], addresses[i+1:])
}

// signal never blocks. c has room for one signal.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// isName reports whether a host needs a lookup, unlike an IP address or a wildcard.
func isName(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil && host != "" && host != "*"
}

// listNames returns the distinct host names in addresses (host:port), sorted.
func listNames(addresses []string) (hosts []string) {
	for _, address := range addresses {
		if host, _ := SplitHostPort(address); isName(host) {
			hosts = append(hosts, host)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// SplitHostPort returns zero values for the parts of an address that are not valid.
func SplitHostPort(address string) (host string, port uint16) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return host, 0
	}
	return host, uint16(n)
}
