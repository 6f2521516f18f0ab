package witnessd_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/test/fake/raftstoretest"
	"github.com/witnessd/witnessd/witnessd"
)

// TestMetricsAndHealth reads the HTTP endpoints of a single-node witness over a real socket.
func TestMetricsAndHealth(t *testing.T) {
	web, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	runAlone(t, raftstoretest.NewNetwork(), web)
	get := func(path string) (int, string) {
		t.Helper()
		r, err := http.Get(fmt.Sprintf("http://%s%s", web.Addr(), path))
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Fatal(err)
		}
		return r.StatusCode, string(body)
	}
	if code, body := get("/healthz"); code != http.StatusServiceUnavailable && code != http.StatusOK {
		t.Errorf("healthz: %d %s", code, body)
	}
	ready := false
	for start := time.Now(); !ready && time.Since(start) < 10*time.Second; time.Sleep(20 * time.Millisecond) {
		code, _ := get("/healthz")
		ready = code == http.StatusOK
	}
	if !ready {
		t.Fatal("the node did not become ready within 10 s")
	}
	_, body := get("/metrics")
	for _, line := range []string{
		"witnessd_leader 1", "witnessd_term ", "witnessd_applied_index ", "witnessd_sessions 0",
		"witnessd_report_interval_seconds 0",
		"witnessd_voting 1", "witnessd_backup_last_seconds 0", "witnessd_backup_interval_seconds ",
		`witnessd_pairs{state="armed"} 0`, `witnessd_heartbeats_total{result="dropped"} 0`,
		`witnessd_proposals_total{outcome="unknown"} 0`, "witnessd_answer_seconds_count 0",
		`witnessd_changes_put_off_total{kind="exposure"} 0`,
		`witnessd_facts_total{kind="PROMOTED"} 0`, "witnessd_insecure 1",
	} {
		if !strings.Contains(body, "\n"+line) {
			t.Errorf("/metrics has no %q", line)
		}
	}
}

// runAlone runs the single-node witness n1 until the test ends.
func runAlone(t testing.TB, network *raftstoretest.Network, web net.Listener) {
	t.Helper()
	stream, err := network.Host("n1").Stream(7400)
	if err != nil {
		t.Fatal(err)
	}
	api, err := network.Host("n1").Listen(7401)
	if err != nil {
		t.Fatal(err)
	}
	c := witnessd.DefaultConfig()
	c.Insecure = true // the network is in memory
	c.File = newConfigFile(t)
	c.Node, c.Nodes = "n1", []witnessd.NodeConfig{{ID: "n1", Raft: "n1:7400", API: "n1:7401"}}
	c.Raft.Advertise, c.API.Advertise = "n1:7400", "n1:7401"
	n, err := witnessd.New(c, witnessd.Options{
		Stream: stream, API: api, HTTP: web, DialAPI: network.Host("n1").Dial,
		Stores: raftstoretest.NewDisk().Stores(), Log: testLog("n1"),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// TestHTTPConnectionFlood: held HTTP connections block neither Prometheus nor agents.
func TestHTTPConnectionFlood(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		w.waitLeader()
		for range 600 {
			c, err := w.net.Host("client").Dial(t.Context(), "n1:7402")
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
		}
		for _, from := range []string{"client", "prometheus"} {
			client := &http.Client{Transport: &http.Transport{
				DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
					return w.net.Host(from).Dial(ctx, address)
				},
				DisableKeepAlives: true,
			}}
			r, err := client.Get("http://n1:7402/metrics")
			if err != nil {
				t.Fatal(err)
			}
			defer r.Body.Close()
			body, err := io.ReadAll(r.Body)
			if all := string(body); err != nil || !strings.Contains(all, `witnessd_turned_away_total{reason="http"} `) ||
				strings.Contains(all, `witnessd_turned_away_total{reason="http"} 0`) {
				t.Errorf("from %s: no rejection was counted (%v)", from, err)
			}
		}
	})
}
