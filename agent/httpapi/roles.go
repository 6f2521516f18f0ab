package httpapi

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// IsServing reports whether clients may write here: the lease is valid, the database runs as the epoch's primary,
// and no handover or fencing has begun.
func (st InstanceStatus) IsServing(now lease.Instant) bool {
	left, endless := st.remainingLease(now)
	return st.Status.Serving && !st.Status.HandingOver && !st.Stopping && (endless || left > 0)
}

// isFollowing reports whether the database is a replicating mirror or replica.
func (st InstanceStatus) isFollowing() bool {
	s := st.Status
	return s.Managed && !s.Primary && s.Following && s.Engine.Running && s.Engine.Role == lease.RoleMirror
}

// endpoint is one role endpoint. It responds with 200 if is returns true.
type endpoint struct {
	path   string
	writes bool // only a primary can match
	lag    bool // supports ?lag=
	is     func(st InstanceStatus, now lease.Instant, limit lagLimit) bool
}

func isPrimary(st InstanceStatus, now lease.Instant, _ lagLimit) bool { return st.IsServing(now) }

func listEndpoints() []endpoint {
	// Clients are not sent to a standby that would accept their writes.
	replica := func(st InstanceStatus, now lease.Instant, limit lagLimit) bool {
		return st.isWithin(limit, now) && !st.Status.Engine.Writable
	}
	return []endpoint{
		{path: "primary", writes: true, is: isPrimary},
		{path: "mirror", is: func(st InstanceStatus, _ lease.Instant, _ lagLimit) bool {
			return st.isFollowing() && !st.Status.Replica && !st.Status.Engine.Writable
		}},
		{path: "replica", lag: true, is: replica},
		{path: "health", is: func(st InstanceStatus, now lease.Instant, _ lagLimit) bool {
			return st.IsServing(now) || st.isFollowing()
		}},
		{path: "readiness", lag: true, is: func(st InstanceStatus, now lease.Instant, limit lagLimit) bool {
			return st.IsServing(now) || (st.isWithin(limit, now) && st.Status.Engine.Promotable)
		}},
		// Patroni's names.
		{path: "leader", writes: true, is: isPrimary},
		{path: "master", writes: true, is: isPrimary},
		{path: "read-write", writes: true, is: isPrimary},
		{path: "read-only", lag: true, is: func(st InstanceStatus, now lease.Instant, limit lagLimit) bool {
			return st.IsServing(now) || replica(st, now, limit)
		}},
	}
}

// roles serves the role endpoints. load returns nil until the first snapshot is published.
type roles struct {
	clock func() lease.Instant
	load  func() *Snapshot
}

// addRoutes adds each endpoint for the only instance or ?instance=NAME, and as /NAME/primary for load balancers that
// can ask for a path only.
func (r roles) addRoutes(mux *http.ServeMux) {
	for _, method := range []string{http.MethodGet, http.MethodOptions} { // GET means HEAD too
		for _, q := range listEndpoints() {
			mux.HandleFunc(method+" /"+q.path, r.newHandler(q))
			mux.HandleFunc(method+" /{instance}/"+q.path, r.newHandler(q))
		}
		// As in Patroni: HAProxy's "option httpchk" without a path sends OPTIONS /.
		mux.HandleFunc(method+" /{$}", r.newHandler(endpoint{writes: true, is: isPrimary}))
		mux.HandleFunc(method+" /liveness", r.serveLiveness)
	}
}

// A request waits up to resumeTimeout for an agent that has just started. A 503 would make load balancers close the
// sessions of a healthy database, and a 200 needs a health check.
const (
	resumeTimeout      = time.Second
	resumePollInterval = 10 * time.Millisecond
)

func (r roles) newHandler(q endpoint) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		for range resumeTimeout / resumePollInterval {
			if r.respond(w, req, q, true) {
				return
			}
			if clock.Sleep(req.Context(), resumePollInterval) != nil {
				break
			}
		}
		r.respond(w, req, q, false)
	}
}

// respond answers a request, unless mayWait is set and the agent does not know the answer yet.
func (r roles) respond(w http.ResponseWriter, req *http.Request, q endpoint, mayWait bool) (done bool) {
	snap := r.load()
	now := r.clock()
	query := req.URL.Query()
	if snap == nil {
		http.Error(w, "agent is starting", http.StatusServiceUnavailable)
		return true
	}
	st, bad := snap.findInstance(cmp.Or(req.PathValue("instance"), query.Get("instance")))
	if bad != "" {
		http.Error(w, bad, http.StatusNotFound)
		return true
	}
	var limit lagLimit
	if lag, given := query["lag"]; given && q.lag {
		var err error
		if limit, err = parseLimits(lag); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return true
		}
	}
	matches := q.is(st, now, limit)
	pending := !matches && st.Resuming && (st.Status.Primary || !q.writes)
	switch {
	case query.Has("agent-check"):
		writeAgentCheck(w, matches && snap.isFresh(now), !matches && !pending)
	case pending && mayWait:
		return false
	default:
		body := st.buildPage(now, snap)
		if lag, known := st.lagTime(now); known && (st.HasReplicas || limit.age > 0) {
			body.LagSeconds = new(lag.Round(time.Millisecond).Seconds())
		}
		writeResponse(w, req, matches && snap.isFresh(now), body)
	}
	return true
}

// writeAgentCheck answers HAProxy's agent check, which looks for "up" or "down" in the first line and changes nothing
// if it finds neither. net/http cannot set the text of a status line.
func writeAgentCheck(w http.ResponseWriter, up, down bool) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, "agent-check needs HTTP/1", http.StatusBadRequest)
		return
	}
	defer conn.Close()
	status := "503 unknown"
	if up {
		status = "200 up"
	} else if down {
		status = "503 down"
	}
	_, _ = io.WriteString(conn, "HTTP/1.0 "+status+"\r\nCache-Control: no-store\r\n\r\n")
}

// serveLiveness reports to the agent's supervisor whether the loop is running.
func (r roles) serveLiveness(w http.ResponseWriter, req *http.Request) {
	snap := r.load()
	now := r.clock()
	if snap == nil {
		http.Error(w, "agent is starting", http.StatusServiceUnavailable)
		return
	}
	writeResponse(w, req, snap.isFresh(now), struct {
		AgeMillis int64    `json:"age_ms"`
		Troubles  []string `json:"troubles,omitempty"`
	}{now.Sub(snap.At).Milliseconds(), snap.Problems})
}

func writeResponse(w http.ResponseWriter, req *http.Request, yes bool, body any) {
	code := http.StatusServiceUnavailable
	if yes {
		code = http.StatusOK
	}
	if req.Method == http.MethodOptions {
		w.Header().Set("Allow", "GET, HEAD, OPTIONS")
		w.Header().Set("Content-Length", "0")
		w.WriteHeader(code)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body)
}

// page is the JSON body of the role endpoints.
type page struct {
	Instance    string   `json:"instance"`
	Pair        string   `json:"pair"`
	Epoch       uint64   `json:"epoch"`
	Primary     bool     `json:"recorded_primary"`
	Serving     bool     `json:"serving"`
	HandingOver bool     `json:"handing_over"`
	Following   bool     `json:"following"`
	Promotable  bool     `json:"promotable"`
	Right       string   `json:"right"`
	ServesFor   string   `json:"serves_for"`
	Role        string   `json:"database_role"`
	Commits     string   `json:"commits"`
	Operation   string   `json:"operation"`
	Lag         *uint64  `json:"lag_bytes,omitempty"` // omitted if unknown or not a mirror
	LagSeconds  *float64 `json:"lag_seconds,omitempty"`
	Replica     bool     `json:"replica,omitempty"`
	Delay       float64  `json:"delay_seconds,omitempty"`
	CommitsWait bool     `json:"commits_wait,omitempty"`
	ReadersNote string   `json:"readers_note,omitempty"` // why a replicating standby gets no readers
	Gate        string   `json:"gate,omitempty"`
	Fence       string   `json:"fence_level"`
	FenceNote   string   `json:"fence_note,omitempty"`
	Watchdog    bool     `json:"watchdog"`
	Complaint   string   `json:"complaint,omitempty"`
	Troubles    []string `json:"troubles,omitempty"`
	AgeMillis   int64    `json:"age_ms"`
}

func (st InstanceStatus) buildPage(now lease.Instant, snap *Snapshot) page {
	s := st.Status
	lasts := "no end"
	if left, endless := st.remainingLease(now); !endless {
		lasts = left.Round(10 * time.Millisecond).String()
	}
	p := page{
		Instance: st.Name, Pair: s.Name, Epoch: uint64(s.Epoch), Primary: s.Primary, Serving: st.IsServing(now),
		HandingOver: s.HandingOver, Following: s.Following, Promotable: s.Engine.Promotable, Right: s.Right.String(),
		ServesFor: lasts, Role: s.Engine.Role.String(), Commits: s.Engine.Commits.String(), Operation: s.Op.String(),
		Gate: st.Gate, Fence: st.Fence, FenceNote: st.FenceNote, Watchdog: st.Watchdog, Complaint: s.Complaint,
		Replica: s.Replica, Delay: st.Delay.Seconds(), CommitsWait: s.CommitsWait,
		Troubles: snap.Problems, AgeMillis: now.Sub(snap.At).Milliseconds(),
	}
	if lag, known := st.lagBytes(now); known {
		p.Lag = &lag
	}
	if st.isFollowing() && s.Engine.Writable {
		p.ReadersNote = "this standby might accept writes, so it gets no readers; see witness-agent status"
	}
	return p
}

// disableCaching keeps HTTP caches from serving a stale role.
func disableCaching(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		h.ServeHTTP(w, r)
	})
}
