package witnessd_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

// TestDashboard has a real Prometheus scrape a leader's metrics from before and after a failover. Every dashboard
// query must be valid and return data.
func TestDashboard(t *testing.T) {
	for _, program := range []string{"prometheus", "promtool"} {
		need.Program(t, program)
	}
	var before, after string
	synctest.Test(t, func(t *testing.T) {
		w, a, _ := armedPair(t)
		a.updateReport(func(r *witnessv1.PairReport) {
			r.Engine = &witnessv1.EngineState{Running: true, SystemId: "7", Commits: "held", Position: 5000,
				MirrorAttached: true, MirrorFlushed: 4000}
		})
		time.Sleep(time.Second)
		before = w.scrapeMetrics(t, w.waitLeader())
		a.setSilent(true)
		w.waitUntil("its cost is known", 10*time.Second, func() bool {
			after = w.scrapeMetrics(t, w.waitLeader())
			return strings.Contains(after, "\nwitnessd_pair_promotion_outage_seconds{")
		})
	})
	ask := startPrometheus(t, before, after, scrapeReplicaMetrics(t))
	for title, expressions := range dashboardQueries(t) {
		for _, e := range expressions {
			answer, err := ask(e)
			if err != nil {
				t.Errorf("%s: %s: %v: %s", title, e, err, answer)
			} else if answer == "" && !strings.HasSuffix(e, "> 0") { // the metrics are static
				t.Errorf("%s: %s has no answer", title, e)
			}
		}
	}
}

// startPrometheus scrapes each text as a separate node, and returns a query function.
func startPrometheus(t *testing.T, texts ...string) func(string) (string, error) {
	t.Helper()
	var targets []string
	for _, text := range texts {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/plain; version=0.0.4")
			_, _ = w.Write([]byte(text))
		}))
		t.Cleanup(node.Close)
		targets = append(targets, strings.TrimPrefix(node.URL, "http://"))
	}
	dir, address := t.TempDir(), testenv.AddressFor(t)
	config := fmt.Sprintf("scrape_configs: [{job_name: w, scrape_interval: 100ms, scrape_timeout: 100ms, "+
		"static_configs: [{targets: [%s]}]}]", strings.Join(targets, ", "))
	file := filepath.Join(dir, "prometheus.yml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	server := exec.CommandContext(t.Context(), "prometheus", "--config.file="+file, "--storage.tsdb.path="+dir,
		"--web.listen-address="+address)
	var log strings.Builder
	server.Stderr = &log
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
		if t.Failed() {
			t.Log(log.String())
		}
	})
	ask := func(expression string) (string, error) {
		out, err := exec.CommandContext(t.Context(), "promtool", "query", "instant", "http://"+address,
			expression).CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	scraped := fmt.Sprintf("count(count_over_time(witnessd_leader[1m]) > 2) == %d", len(texts))
	for deadline := time.Now().Add(time.Minute); ; {
		if answer, err := ask(scraped); err == nil && answer != "" {
			return ask
		} else if time.Now().After(deadline) {
			t.Fatalf("Prometheus has scraped nothing: %v, %s", err, answer)
		}
	}
}

// dashboardQueries returns the dashboard's queries for all pairs, by panel title.
func dashboardQueries(t *testing.T) map[string][]string {
	t.Helper()
	raw, err := os.ReadFile("../deploy/monitoring/dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(raw, &board); err != nil {
		t.Fatal(err)
	}
	asked := map[string][]string{}
	for _, p := range board.Panels {
		for _, q := range p.Targets {
			asked[p.Title] = append(asked[p.Title],
				strings.NewReplacer("$job", ".*", "$pair", ".*", "$__rate_interval", "1m").Replace(q.Expr))
		}
	}
	if len(asked) < 10 {
		t.Fatalf("the dashboard has %d panels", len(asked))
	}
	return asked
}
