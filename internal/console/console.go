// Package console shows a witness in a browser: what is down, which pairs would not survive the next fault, and why. It
// asks the public API and nothing else, and holds what it has heard in memory, so that a page never waits for
// thousands of pairs.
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

// Options say what is shown, and to whom.
type Options struct {
	// Witness is the API, by way of whichever node answers.
	Witness grpc.ClientConnInterface
	// By is on whose behalf changes are asked for. Empty: the console only shows.
	By string
	// Key must be in the address with which a browser comes for the first time. Empty: everybody may look.
	Key string
	// Names are those under which the console may be called, besides localhost and addresses.
	Names []string
	// Warning is on every page; empty: there is none.
	Warning string
	// Zone is that in which times are shown.
	Zone *time.Location
}

// Console is what all browsers that look at it have in common.
type Console struct {
	options Options
	view    view.View
	pages   pages
	guard   *guard

	mu      sync.Mutex
	picture *picture      // the newest; never nil
	changed chan struct{} // closed when there is a newer one
	looked  time.Time     // somebody did
	woken   chan struct{} // somebody looks again
}

// New makes a console. It knows nothing before Run.
func New(o Options) *Console {
	c := &Console{
		options: o, view: view.View{Zone: o.Zone}, guard: newGuard(o),
		picture: &picture{}, changed: make(chan struct{}), woken: make(chan struct{}, 1),
	}
	c.pages = parsePages(c.class)
	return c
}

// ServeHTTP answers browsers.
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

// latest is the newest picture. Somebody looks, so that there will be newer ones.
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

// first bounds how long a page waits for the first picture.
const first = 2 * time.Second

// wakeTimeout bounds how long the first page after an idle time waits for a current picture.
const wakeTimeout = maxProbes*probeTimeout + first

// look is what a page is made of: the newest picture, or the first one if that comes soon, also the first after a time
// in which nobody looked. Whoever has been looking sees an old one at once, and that it is old.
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

// Look has the witness followed as if somebody looked at a page.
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
