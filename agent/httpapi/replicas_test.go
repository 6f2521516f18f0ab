package httpapi

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/agent/lease"
)

// replicaStatus returns a replica that is 1000 bytes and lag behind.
func replicaStatus(lag, delay time.Duration) InstanceStatus {
	st := followingStatus(1000)
	st.Status.Replica, st.HasReplicas, st.Delay, st.ReplayedUntil = true, true, delay, st.PeerAt.Add(-lag)
	return st
}

func TestReplicaEndpoints(t *testing.T) {
	mirror, unknown, broken := followingStatus(1000), replicaStatus(0, 0), replicaStatus(0, 0)
	mirror.ReplayedUntil, unknown.ReplayedUntil, broken.Status.Following = mirror.PeerAt, 0, false
	const anyAge = "health replica replica?lag=16MB "
	for _, tt := range []struct {
		name string
		st   InstanceStatus
		yes  string // the endpoints that return 200
	}{
		{"mirror", mirror, anyAge + "mirror replica?lag=5s replica?lag=20m"},
		{"at the limit", replicaStatus(5*time.Second, 0), anyAge + "replica?lag=5s replica?lag=20m"},
		{"beyond it", replicaStatus(5*time.Second+1, 0), anyAge + "replica?lag=20m"},
		{"unknown lag", unknown, anyAge},
		{"not replicating", broken, ""},
		{"delayed, under an idle primary", replicaStatus(time.Second, 10*time.Minute), "health replica?lag=20m"},
		{"delayed and behind", replicaStatus(21*time.Minute, 10*time.Minute), "health"},
	} {
		for path := range strings.FieldsSeq(anyAge + "primary mirror replica?lag=5s replica?lag=20m replica?lag=5s&lag=1") {
			want := http.StatusServiceUnavailable
			if slices.Contains(strings.Fields(tt.yes), path) {
				want = http.StatusOK
			}
			if got := newBoard(tt.st).statusCode("/" + path); got != want {
				t.Errorf("%s: /%s returns %d, want %d", tt.name, path, got, want)
			}
		}
	}
	for _, lag := range []string{"0s", "-5s", "5sec", "16M"} {
		if got := newBoard(mirror).statusCode("/replica?lag=" + lag); got != http.StatusBadRequest {
			t.Errorf("lag=%s returns %d", lag, got)
		}
	}
}

func TestReplicasAreShown(t *testing.T) {
	show := func(st InstanceStatus) string {
		b, out := newBoard(st), httptest.NewRecorder()
		h := Handler(func() lease.Instant { return b.now }, func() *Snapshot { return b.snap }, prometheus.NewRegistry())
		h.ServeHTTP(out, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		return out.Body.String() + b.sendRequest(http.MethodGet, "/health").Body.String() + b.snap.StatusLine(b.now)
	}
	strict, mirror := servingStatus(time.Second), followingStatus(0)
	strict.Status.CommitsWait, mirror.ReplayedUntil = true, mirror.PeerAt
	const labels = `{instance="main",instance_name="main"} `
	got := show(replicaStatus(61*time.Second, time.Minute)) + show(strict)
	for _, want := range []string{
		`"lag_seconds":61,"replica":true,"delay_seconds":60`, "replica, delayed by 1m0s, replicating",
		"witness_agent_replica" + labels + "1", "witness_agent_lag_seconds" + labels + "61",
		`"commits_wait":true`, "commits wait for a mirror", "witness_agent_commits_wait" + labels + "1",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from\n%s", want, got)
		}
	}
	for _, unwanted := range []string{"lag_seconds", "commits_wait", "agent_replica", `"replica"`} {
		if strings.Contains(show(mirror), unwanted) {
			t.Errorf("a pair without replicas shows %s", unwanted)
		}
	}
}
