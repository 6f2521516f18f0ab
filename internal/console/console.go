// Package console is the web console. It shows what is down, which pairs would not survive another failure, and
// why. It uses only the public API, and caches the witness's state so that no page has to fetch thousands of
// pairs.
package console

import (
	"context"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Options configures a Console.
type Options struct {
	// Witness is the connection to the API.
	Witness grpc.ClientConnInterface
	// By is the name that is recorded for changes. If it is empty, the console is read-only.
	By string
	// Key must be in the URL of a browser's first request. If it is empty, access is unrestricted.
	Key string
	// Names are the allowed Host headers, in addition to localhost and IP addresses.
	Names []string
	// Warning, if set, is shown on every page.
	Warning string
	// Zone is the time zone for display.
	Zone *time.Location
}

// Console is an HTTP handler with a cache that all browsers share.
type Console struct {
	options Options
	view    view.View
	pages   pages
	guard   *guard

	mu      sync.Mutex
	picture *picture      // the newest; never nil
	changed chan struct{} // closed when the snapshot is replaced
	looked  time.Time
	woken   chan struct{} // signals a request to Run
}

// New returns a console. It has no data until Run is called.
func New(o Options) *Console {
	c := &Console{
		options: o, view: view.View{Zone: o.Zone}, guard: newGuard(o),
		picture: &picture{}, changed: make(chan struct{}), woken: make(chan struct{}, 1),
	}
	c.pages = parsePages(c.class)
	return c
}

// ServeHTTP implements [http.Handler].
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.guard.protect(c.routes()).ServeHTTP(w, r)
}

func (c *Console) routes() http.Handler {
	mux := http.NewServeMux()
	for pattern, compose := range map[string]func(*http.Request) (page, error){
		"/{$}":                   c.now,
		"/pairs":                 c.pairs,
		"/pairs/{pair}":          c.pair,
		"/hosts":                 c.hosts,
		"/hosts/{host}":          c.host,
		"/campaigns":             c.campaigns,
		"/campaigns/{campaign}":  c.oneCampaign,
		"/witness":               c.witness,
		"/incidents":             c.incidents,
		"/incidents/{procedure}": c.incident,
	} {
		mux.HandleFunc("GET "+pattern, c.serves(compose))
	}
	mux.HandleFunc("GET /incidents/{procedure}/json", c.incidentJSON)
	mux.HandleFunc("GET /changes", c.changes)
	mux.Handle("GET /static/", http.FileServerFS(files))
	if c.options.By != "" {
		for kind := range deeds() {
			mux.HandleFunc("GET /"+kind+"/{subject}/{change}", c.serves(c.confirm))
			mux.HandleFunc("POST /"+kind+"/{subject}/{change}", c.change)
		}
	}
	return mux
}

// latest returns the latest snapshot, and a channel that is closed when it is replaced. It counts as activity,
// which keeps updates coming.
func (c *Console) latest() (*picture, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.looked = now()
	select {
	case c.woken <- struct{}{}:
	default:
	}
	return c.picture, c.changed
}

// first limits how long a page waits for the first snapshot.
const first = 2 * time.Second

// wakeTimeout limits how long the first page after an idle period waits for a current snapshot.
const wakeTimeout = maxProbes*probeTimeout + first

// look returns the snapshot for a page. After startup or an idle period it waits briefly for fresh data.
// Otherwise it returns at once, and the page marks stale data.
func (c *Console) look(ctx context.Context) *picture {
	timeout, ready := first, func(p *picture) bool { return p.asOf != nil && p.asked || p.trying != "" }
	if c.left() && c.recent().asked {
		// An error may be from before the idle time, or from one node only, so it does not end the wait.
		timeout, ready = wakeTimeout, func(p *picture) bool { return !p.old() && p.quorum() }
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		p, changed := c.latest()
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
func (c *Console) Look() { c.latest() }

func (c *Console) publish(change func(*picture)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := *c.picture
	change(&next)
	c.picture = &next
	close(c.changed)
	c.changed = make(chan struct{})
}

func (c *Console) admin() witnessv1.AdminServiceClient {
	return witnessv1.NewAdminServiceClient(c.options.Witness)
}
