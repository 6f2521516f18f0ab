// Package console is the web console. It shows what is down, which pairs would not survive another failure, and
// why. It uses only the public API, and caches the witness's state so that no page has to fetch thousands of
// pairs.
//
// Pages are rendered on the server, so the console works without JavaScript and needs no second toolchain.
package console

import (
	"context"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Options configures a Console.
type Options struct {
	// Witness is the connection to the API.
	Witness grpc.ClientConnInterface
	// By is the name that is recorded for changes. If it is empty, the console is read-only.
	By string
	// Admin also offers the changes that need the admin role.
	Admin bool
	// Key must be in the URL of a browser's first request. If it is empty, access is unrestricted.
	Key string
	// Names are the allowed Host headers, in addition to localhost and IP addresses.
	Names []string
	// Warning, if set, is shown on every page.
	Warning string
	// Zone is the time zone for browsers that have not chosen one.
	Zone *time.Location
	// Name is the witness's name, from its certificates. If it is empty, pages show the names of its nodes.
	Name string
}

// Console is an HTTP handler with a cache that all browsers share.
type Console struct {
	options  Options
	view     view.View
	pages    pages
	guard    *guard
	zoneName string // the browser's choice; see inBrowserZone
	*cache
}

// cache is the state that all requests share.
type cache struct {
	mu          sync.Mutex
	snapshot    *snapshot     // the newest; never nil
	changed     chan struct{} // closed when the snapshot is replaced
	lastRequest time.Time
	receipts    []receipt             // oldest first
	drainChecks map[string]drainCheck // by host
	wake        chan struct{}         // signals a request to Run
}

// New returns a console. It has no data until Run is called.
func New(o Options) *Console {
	c := &Console{
		options: o, view: view.View{Zone: o.Zone}, guard: newGuard(o),
		cache: &cache{
			drainChecks: map[string]drainCheck{},
			snapshot:    &snapshot{}, changed: make(chan struct{}), wake: make(chan struct{}, 1),
		},
	}
	c.pages = parsePages(c.trustedClass)
	return c
}

// ServeHTTP implements [http.Handler].
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.guard.protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.inBrowserZone(w, r).newMux().ServeHTTP(w, r)
	})).ServeHTTP(w, r)
}

func (c *Console) newMux() http.Handler {
	mux := http.NewServeMux()
	for pattern, compose := range map[string]func(*http.Request) (page, error){
		"/{$}":                   c.overviewPage,
		"/pairs":                 c.pairsPage,
		"/pairs/{pair}":          c.pairPage,
		"/pairs/{pair}/failover": c.failoverPage,
		"/clusters":              c.clustersPage,
		"/clusters/{cluster}":    c.clusterPage,
		"/hosts":                 c.hostsPage,
		"/hosts/{host}":          c.hostPage,
		"/campaigns":             c.campaignsPage,
		"/campaigns/{campaign}":  c.campaignPage,
		"/witness":               c.witnessPage,
		"/incidents":             c.incidentsPage,
		"/incidents/{procedure}": c.incidentPage,
	} {
		mux.HandleFunc("GET "+pattern, c.pageHandler(compose))
	}
	mux.HandleFunc("GET /incidents/{procedure}/json", c.incidentJSON)
	mux.HandleFunc("GET /changes", c.streamChanges)
	mux.Handle("GET /static/", http.FileServerFS(files))
	if c.options.By != "" {
		for kind := range actionsByKind() {
			mux.HandleFunc("GET /"+kind+"/{subject}/{change}", c.pageHandler(c.confirmPage))
			mux.HandleFunc("POST /"+kind+"/{subject}/{change}", c.handleAction)
		}
	}
	return mux
}

// subscribe returns the latest snapshot, and a channel that is closed when it is replaced. It counts as activity,
// which keeps updates coming.
func (c *Console) subscribe() (*snapshot, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastRequest = clock.Now()
	select {
	case c.wake <- struct{}{}:
	default:
	}
	return c.snapshot, c.changed
}

// firstSnapshotTimeout limits how long a page waits for the first snapshot.
const firstSnapshotTimeout = 2 * time.Second

// wakeTimeout limits how long the first page after an idle period waits for a current snapshot.
const wakeTimeout = maxProbes*probeTimeout + firstSnapshotTimeout

// awaitSnapshot returns the snapshot for a page. After startup or an idle period it waits briefly for fresh data.
// Otherwise it returns at once, and the page marks stale data.
func (c *Console) awaitSnapshot(ctx context.Context) *snapshot {
	timeout, ready := firstSnapshotTimeout, func(p *snapshot) bool {
		if p.asOf == nil { // without a leader, readRecords follows the error
			return p.streamError != "" && p.statusPolled && !p.lacksLeader()
		}
		return (p.statusPolled && (p.clusters.polled || !p.hasClusters())) || p.streamError != ""
	}
	if c.isIdle() && c.cachedSnapshot().statusPolled {
		// An error may be from before the idle time, or from one node only, so it does not end the wait.
		timeout, ready = wakeTimeout, func(p *snapshot) bool { return !p.isOutdated() && p.hasQuorum() && p.knowsClusters() }
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		p, changed := c.subscribe()
		if ready(p) {
			return p
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return p
		}
	}
}

// Look starts watching the witness as if a page had been requested.
func (c *Console) Look() { c.subscribe() }

func (c *Console) updateSnapshot(change func(*snapshot)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := *c.snapshot
	change(&next)
	c.snapshot = &next
	close(c.changed)
	c.changed = make(chan struct{})
}

func (c *Console) adminClient() witnessv1.AdminServiceClient {
	return witnessv1.NewAdminServiceClient(c.options.Witness)
}
