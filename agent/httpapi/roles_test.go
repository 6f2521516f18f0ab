package httpapi

import (
	"encoding/json"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/agent/lease"
)

// fixture serves the role endpoints from a status that the test changes.
type fixture struct {
	now  lease.Instant
	snap *Snapshot
}

func newBoard(instances ...InstanceStatus) *fixture {
	now := lease.Instant(time.Hour)
	return &fixture{now: now, snap: &Snapshot{At: now, Instances: instances}}
}

func (b *fixture) handler() http.Handler {
	mux := http.NewServeMux()
	roles{clock: func() lease.Instant { return b.now }, load: func() *Snapshot { return b.snap }}.addRoutes(mux)
	return disableCaching(mux)
}

func (b *fixture) sendRequest(method, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	b.handler().ServeHTTP(w, httptest.NewRequest(method, path, nil))
	return w
}

func (b *fixture) statusCode(path string) int { return b.sendRequest(http.MethodGet, path).Code }

// servingStatus returns a primary whose lease expires after left.
func servingStatus(left time.Duration) InstanceStatus {
	return InstanceStatus{
		Name: "main", Until: lease.Instant(time.Hour).Add(left), Lease: 3 * time.Second, Fence: "kernel",
		Status: lease.Status{Name: "payroll", Managed: true, Epoch: 4, Primary: true, Serving: true, ServesFor: left,
			Right: lease.RightLeased, Engine: lease.Observation{Running: true, Role: lease.RolePrimary, Timeline: 3}},
	}
}

// followingStatus returns a mirror that is lag bytes behind its partner's fresh report.
func followingStatus(lag uint64) InstanceStatus {
	return InstanceStatus{
		Name: "main", Lease: 3 * time.Second, Fence: "kernel", PeerAt: lease.Instant(time.Hour),
		Peer: lease.Observation{Running: true, Role: lease.RolePrimary, Timeline: 3, Position: 5 << 20},
		Status: lease.Status{Name: "payroll", Managed: true, Epoch: 4, Following: true, Engine: lease.Observation{
			Running: true, Role: lease.RoleMirror, Timeline: 3, Position: 5 << 20, Replayed: 5<<20 - lag,
			Following: true, Promotable: true}},
	}
}

func TestRoleEndpoints(t *testing.T) {
	change := func(st InstanceStatus, change func(st *InstanceStatus)) InstanceStatus {
		change(&st)
		return st
	}
	primary, mirror := servingStatus(time.Second), followingStatus(1000)
	tests := []struct {
		name string
		st   InstanceStatus
		yes  string // the endpoints that return 200
	}{
		{"primary", primary, "primary health readiness readiness?lag=1kB"},
		{"primary that needs no lease", servingStatus(-1), "primary health readiness readiness?lag=1kB"},
		{"a switchover's release has begun", change(primary, func(st *InstanceStatus) { st.Status.HandingOver = true }), ""},
		{"fencing has begun", change(primary, func(st *InstanceStatus) { st.Stopping = true }), ""},
		{"fencing has begun, standalone", change(servingStatus(-1), func(st *InstanceStatus) { st.Stopping = true }), ""},
		{"a lease, and no database", change(primary, func(st *InstanceStatus) { st.Status.Serving = false }), ""},
		{"a database, and no lease", change(primary, func(st *InstanceStatus) { st.Until = 0 }), ""},
		{"mirror", mirror, "mirror replica replica?lag=1kB health readiness readiness?lag=1kB"},
		{"mirror that cannot be promoted", change(mirror, func(st *InstanceStatus) { st.Status.Engine.Promotable = false }),
			"mirror replica replica?lag=1kB health"},
		{"mirror that would accept writes", change(mirror, func(st *InstanceStatus) { st.Status.Engine.Writable = true }),
			"health readiness readiness?lag=1kB"},
		{"mirror that lags", followingStatus(1001), "mirror replica health readiness"},
		{"mirror ahead of the partner's report", change(mirror, func(st *InstanceStatus) { st.Peer.Position = 7 }),
			"mirror replica replica?lag=1kB health readiness readiness?lag=1kB"},
		{"no report from the partner", change(mirror, func(st *InstanceStatus) { st.PeerAt = 0 }),
			"mirror replica health readiness"},
		{"another timeline",
			change(mirror, func(st *InstanceStatus) { st.Peer.Timeline++ }), "mirror replica health readiness"},
		{"the partner is not a primary", change(mirror, func(st *InstanceStatus) { st.Peer.Role = lease.RoleMirror }),
			"mirror replica health readiness"},
		{"mirror without its primary", change(mirror, func(st *InstanceStatus) { st.Status.Following = false }), ""},
		{"promotion pending", change(mirror, func(st *InstanceStatus) { st.Status.Primary = true }), ""},
		{"in no pair", InstanceStatus{Name: "main", Status: lease.Status{Engine: mirror.Status.Engine}}, ""},
	}
	all := []string{"primary", "mirror", "replica", "replica?lag=1kB", "health", "readiness", "readiness?lag=1kB"}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			b := newBoard(tt.st)
			var yes []string
			for _, path := range all {
				switch code := b.statusCode("/" + path); code {
				case http.StatusOK:
					yes = append(yes, path)
				case http.StatusServiceUnavailable:
				default:
					t.Errorf("/%s: %d", path, code)
				}
			}
			if got := strings.Join(yes, " "); got != tt.yes {
				t.Errorf("200 from %q, want %q", got, tt.yes)
			}
			checkPatroniPaths(t, b)
		})
	}
}

// checkPatroniPaths compares Patroni's paths with the endpoints that define them.
func checkPatroniPaths(t *testing.T, b *fixture) {
	t.Helper()
	primary := b.statusCode("/primary")
	for path, want := range map[string]int{
		"/": primary, "/leader": primary, "/master": primary, "/read-write": primary, "/main/leader": primary,
		"/read-only":         min(primary, b.statusCode("/replica")),
		"/read-only?lag=1kB": min(primary, b.statusCode("/replica?lag=1kB")),
	} {
		for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodOptions} {
			if got := b.sendRequest(method, path).Code; got != want {
				t.Errorf("%s %s: %d, want %d", method, path, got, want)
			}
		}
	}
}

// TestEndpointsDoNotOutliveTheRight: endpoints and metrics stop reporting a primary when its lease expires, and
// soon after the loop stalls.
func TestEndpointsDoNotOutliveTheRight(t *testing.T) {
	const ok, no = http.StatusOK, http.StatusServiceUnavailable
	for _, c := range []struct {
		serves, later time.Duration
		want, alive   int
	}{
		{time.Second, time.Second - 1, ok, ok},
		{time.Second, time.Second, no, ok},
		{-1, maxSnapshotAge, ok, ok},
		{-1, maxSnapshotAge + 1, no, no},
	} {
		b := newBoard(servingStatus(c.serves))
		b.now = b.now.Add(c.later)
		if got := b.statusCode("/primary"); got != c.want {
			t.Errorf("lease of %v, %v later: %d, want %d", c.serves, c.later, got, c.want)
		}
		if got := b.statusCode("/liveness"); got != c.alive {
			t.Errorf("liveness %v later: %d, want %d", c.later, got, c.alive)
		}
		want := map[bool]float64{true: 1}[c.want == ok]
		if got := b.gaugeValue(t, "witness_agent_serving"); got != want {
			t.Errorf("lease of %v, %v later: serving %v, want %v", c.serves, c.later, got, want)
		}
	}
	mirror := newBoard(followingStatus(0))
	mirror.now = mirror.now.Add(maxSnapshotAge + 1)
	if got := mirror.statusCode("/mirror"); got != no {
		t.Errorf("mirror of a stuck loop: %d", got)
	}
}

// TestLagOfAnOldWord: the partner's report is valid for two leases, or for a fixed time while no policy is known.
func TestLagOfAnOldWord(t *testing.T) {
	for _, c := range []struct{ lease, fresh time.Duration }{{time.Second, 2 * time.Second}, {0, defaultMaxPeerAge}} {
		st := followingStatus(10)
		st.Lease = c.lease
		if _, known := st.lagBytes(st.PeerAt.Add(c.fresh)); !known {
			t.Errorf("lease %v: not known after %v", c.lease, c.fresh)
		}
		if _, known := st.lagBytes(st.PeerAt.Add(c.fresh + 1)); known {
			t.Errorf("lease %v: known after more than %v", c.lease, c.fresh)
		}
	}
}

func TestLagLimits(t *testing.T) {
	for s, want := range map[string]uint64{
		"0": 0, "1048576": 1 << 20, "1MB": 1e6, "16MiB": 16 << 20, "3kb": 3000, "7B": 7, "1gib": 1 << 30, "2TB": 2e12,
		"18446744073709551615": math.MaxUint64, "16777215TiB": 16777215 << 40,
	} {
		if got, err := parseLag(s); err != nil || got != (lagLimit{bytes: want, set: true}) {
			t.Errorf("%s: %+v, %v", s, got, err)
		}
	}
	bad := []string{"", "MB", "-1", "+1", "1.5MB", "1 MB", "1MBit", "16777216TiB", "18446744073709551616", "0x10", "1_000",
		strings.Repeat("9", 1000), "9999999999999999999999999999", "١MB"}
	for _, s := range bad {
		if got, err := parseLag(s); err == nil {
			t.Errorf("%q is parsed as %+v", s, got)
		}
	}
	b := newBoard(followingStatus(0))
	w := b.sendRequest(http.MethodGet, "/replica?lag=much")
	if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), `lag ("much") must be bytes`) {
		t.Errorf("%d: %s", w.Code, w.Body)
	}
	if got := b.statusCode("/mirror?lag=much"); got != http.StatusOK {
		t.Errorf("/mirror takes no lag, but returned %d", got)
	}
}

// TestWaysToAsk covers methods, instance names and unknown paths.
func TestWaysToAsk(t *testing.T) {
	second := followingStatus(7)
	second.Name = "other"
	one, two := newBoard(servingStatus(time.Second)), newBoard(servingStatus(time.Second), second)
	starting := newBoard()
	starting.snap = nil
	tests := []struct {
		board        *fixture
		method, path string
		want         int
	}{
		{one, "GET", "/primary", 200}, {one, "HEAD", "/primary", 200}, {one, "OPTIONS", "/primary", 200},
		{one, "OPTIONS", "/mirror", 503}, {one, "POST", "/primary", 405}, {one, "GET", "/nothing", 404},
		{one, "GET", "/primary?instance=main", 200}, {one, "GET", "/main/primary", 200},
		{one, "OPTIONS", "/main/primary", 200}, {one, "GET", "/other/primary", 404},
		{one, "GET", "/primary?instance=other", 404},
		{two, "GET", "/primary", 404}, {two, "GET", "/main/primary", 200}, {two, "GET", "/other/primary", 503},
		{two, "GET", "/other/replica?lag=7", 200}, {two, "GET", "/other/replica?lag=6", 503},
		{two, "GET", "/liveness", 200}, {two, "OPTIONS", "/liveness", 200},
		{starting, "GET", "/primary", 503}, {starting, "GET", "/liveness", 503}, {starting, "OPTIONS", "/primary", 503},
	}
	for _, tt := range tests {
		w := tt.board.sendRequest(tt.method, tt.path)
		if w.Code != tt.want || w.Header().Get("Cache-Control") != "no-store" {
			t.Errorf("%s %s: %d, %v, want %d", tt.method, tt.path, w.Code, w.Header(), tt.want)
		}
		if tt.method == http.MethodOptions && w.Body.Len() > 0 && tt.want != 503 {
			t.Errorf("%s %s has a body", tt.method, tt.path)
		}
	}
	if body := two.sendRequest("GET", "/primary").Body.String(); !strings.Contains(body, "main, other") {
		t.Errorf("a request without an instance got %q", body)
	}
}

func TestPage(t *testing.T) {
	st := followingStatus(12)
	st.Fence, st.FenceNote, st.Watchdog, st.Gate = "gate", "nftables is not permitted", true, ":6432"
	var got map[string]any
	if err := json.Unmarshal(newBoard(st).sendRequest("GET", "/mirror").Body.Bytes(), &got); err != nil {
		t.Fatal(err)
	}
	for field, want := range map[string]any{
		"instance": "main", "pair": "payroll", "epoch": 4.0, "serving": false, "following": true, "lag_bytes": 12.0,
		"fence_level": "gate", "fence_note": "nftables is not permitted", "watchdog": true, "gate": ":6432",
	} {
		if got[field] != want {
			t.Errorf("%s is %v, want %v", field, got[field], want)
		}
	}
	st.PeerAt = 0
	if body := newBoard(st).sendRequest("GET", "/mirror").Body.String(); strings.Contains(body, "lag_bytes") {
		t.Errorf("an unknown lag is shown: %s", body)
	}
	for _, writable := range []bool{false, true} {
		st.Status.Engine.Writable = writable
		body := newBoard(st).sendRequest("GET", "/replica").Body.String()
		if strings.Contains(body, "readers_note") != writable {
			t.Errorf("writable is %t: %s", writable, body)
		}
	}
}

// scrapeMetric returns a metric of the only instance, or NaN if it is missing.
func (b *fixture) scrapeMetric(t *testing.T, name string) (value float64, text string) {
	t.Helper()
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(newStatusMetrics(func() lease.Instant { return b.now }, func() *Snapshot { return b.snap }))
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetGauge().GetValue(), f.GetMetric()[0].String()
		}
	}
	return math.NaN(), ""
}

func (b *fixture) gaugeValue(t *testing.T, name string) float64 {
	t.Helper()
	value, _ := b.scrapeMetric(t, name)
	return value
}

func TestStatusMetrics(t *testing.T) {
	if got := newBoard(servingStatus(2500*time.Millisecond)).gaugeValue(t, "witness_agent_right_seconds"); got != 2.5 {
		t.Errorf("lease %v", got)
	}
	if got := newBoard(servingStatus(-1)).gaugeValue(t, "witness_agent_right_seconds"); !math.IsInf(got, 1) {
		t.Errorf("lease without expiry %v", got)
	}
	mirror := newBoard(followingStatus(99))
	if got := mirror.gaugeValue(t, "witness_agent_lag_bytes"); got != 99 {
		t.Errorf("lag %v", got)
	}
	mirror.now = mirror.now.Add(time.Minute)
	if got := mirror.gaugeValue(t, "witness_agent_lag_bytes"); !math.IsNaN(got) {
		t.Errorf("an unknown lag is exported: %v", got)
	}
	if one, got := mirror.scrapeMetric(t, "witness_agent_fence_info"); one != 1 || !strings.Contains(got, `"kernel"`) {
		t.Errorf("fence level %v", got)
	}
}

func TestStatusLine(t *testing.T) {
	lone, mirror := InstanceStatus{Name: "spare"}, followingStatus(0)
	waiting, cut := servingStatus(0), followingStatus(0)
	waiting.Status.Serving = false
	cut.Status.Following = false
	s := Snapshot{Instances: []InstanceStatus{servingStatus(2400 * time.Millisecond), servingStatus(-1), mirror,
		waiting, cut,
		lone}}
	want := "payroll: primary, accepting writes (leased), fence kernel; payroll: primary, accepting writes (no lease " +
		"needed), fence kernel; payroll: mirror, replicating; payroll: recorded as primary, not accepting writes; " +
		"payroll: mirror, not replicating; instance spare: not in a pair"
	if got := s.StatusLine(lease.Instant(time.Hour)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// TestHTTPServer asks over a socket, as HAProxy does: HTTP/1.0, OPTIONS.
func TestHTTPServer(t *testing.T) {
	b := newBoard(servingStatus(-1))
	server := httptest.NewServer(b.handler())
	defer server.Close()
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, _ = fmt.Fprint(conn, "OPTIONS /primary HTTP/1.0\r\n\r\n")
	buf := make([]byte, 4096)
	n, _ := conn.Read(buf)
	if got := string(buf[:n]); !strings.HasPrefix(got, "HTTP/1.0 200 OK\r\n") || !strings.HasSuffix(got, "\r\n\r\n") {
		t.Errorf("answered %q", got)
	}
}
