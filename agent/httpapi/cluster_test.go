package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/quorum"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestClusterRoutes(t *testing.T) {
	voting := quorum.Status{CountsVote: true, Answer: &witnessv1.ClusterAnswer{Name: "sales"}}
	for _, c := range []struct {
		status      quorum.Status
		clusterOnly bool
		path        string
		code        int
		text        string
	}{
		{voting, false, "/cluster", 200, `"answer":{"name":"sales"}`},
		{voting, true, "/health", 200, `"witness_answers":false`},
		{voting, false, "/health", 404, ""}, // left to the databases
		{quorum.Status{WitnessAnswers: true}, true, "/cluster", 503, `"answer":null`},
		{quorum.Status{}, true, "/health", 503, ""},
	} {
		got := httptest.NewRecorder()
		Cluster(func() quorum.Status { return c.status }).AddRoutes(http.NotFoundHandler(), c.clusterOnly).
			ServeHTTP(got, httptest.NewRequest(http.MethodGet, c.path, nil))
		if got.Code != c.code || !strings.Contains(got.Body.String(), c.text) {
			t.Errorf("got %d %s, want %+v", got.Code, got.Body, c)
		}
	}
}
