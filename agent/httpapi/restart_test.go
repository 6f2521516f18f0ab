package httpapi

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

func resumingStatus(st InstanceStatus) InstanceStatus {
	st.Resuming, st.Status.Serving, st.PeerAt = true, false, 0
	return st
}

func TestRequestsWaitForARestartedAgent(t *testing.T) {
	primary, mirror := servingStatus(time.Second), followingStatus(0)
	for _, c := range []struct {
		path              string
		st                InstanceStatus
		knownAfter, waits time.Duration
		code              int
	}{
		{"/primary", primary, resumeTimeout / 2, resumeTimeout / 2, 200},
		{"/replica?lag=1MB", mirror, resumeTimeout / 2, resumeTimeout / 2, 200},
		{"/primary", primary, time.Hour, resumeTimeout, 503},
		{"/primary", mirror, time.Hour, 0, 503},
	} {
		synctest.Test(t, func(t *testing.T) {
			known, began, w := newBoard(c.st), time.Now(), httptest.NewRecorder()
			RoleHandler(func() lease.Instant { return known.now }, func() *Snapshot {
				if time.Since(began) < c.knownAfter {
					return newBoard(resumingStatus(c.st)).snap
				}
				return known.snap
			}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, c.path, nil))
			if took := time.Since(began); w.Code != c.code || took != c.waits {
				t.Errorf("%s: %d after %v, want %d after %v", c.path, w.Code, took, c.code, c.waits)
			}
		})
	}
}

func TestAgentCheck(t *testing.T) {
	for name, c := range map[string]struct {
		st   InstanceStatus
		age  time.Duration
		want string
	}{
		"primary":            {servingStatus(time.Second), 0, "200 up"},
		"restarted primary":  {resumingStatus(servingStatus(time.Second)), 0, "503 unknown"},
		"restarted mirror":   {resumingStatus(followingStatus(0)), 0, "503 down"},
		"stalled in a lease": {servingStatus(time.Hour), time.Minute, "503 unknown"},
		"stalled beyond it":  {servingStatus(time.Second), time.Minute, "503 down"},
	} {
		b := newBoard(c.st)
		b.now = b.now.Add(c.age)
		server := httptest.NewServer(b.handler())
		defer server.Close()
		response, err := server.Client().Get(server.URL + "/primary?agent-check")
		if err != nil {
			t.Fatal(err)
		}
		if _ = response.Body.Close(); response.Status != c.want {
			t.Errorf("%s: got %q, want %q", name, response.Status, c.want)
		}
	}
}
