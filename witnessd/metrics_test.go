package witnessd_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/raftstoretest"
	"github.com/witnessd/witnessd/test/need"
)

// scrapeMetrics reads the metrics of a node, as Prometheus does.
func (w *world) scrapeMetrics(t testing.TB, id string) string {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return w.net.Host("prometheus").Dial(ctx, address)
		},
		DisableKeepAlives: true,
	}}
	r, err := client.Get("http://" + id + ":7402/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil || r.StatusCode != http.StatusOK {
		t.Fatal(r.Status, err, string(body))
	}
	return string(body)
}

// seriesValue returns the value of a series, and whether it exists.
func seriesValue(metrics, series string) (float64, bool) {
	_, rest, found := strings.Cut(metrics, "\n"+series+" ")
	text, _, _ := strings.Cut(rest, "\n")
	v, err := strconv.ParseFloat(text, 64)
	return v, found && err == nil
}

func expectSeries(t *testing.T, metrics string, want map[string]float64) {
	t.Helper()
	for series, v := range want {
		if got, there := seriesValue(metrics, series); !there || got != v {
			t.Errorf("%s is %v (present: %v), want %v", series, got, there, v)
		}
	}
}

// reportAsDuplicate sends one heartbeat from a machine that has detected that it is a copy of a host, and waits
// for the answer.
func (w *world) reportAsDuplicate(t *testing.T, host, node string) {
	t.Helper()
	conn := w.dial(node, "copy")
	defer conn.Close()
	stream, err := witnessv1.NewAgentServiceClient(conn).Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	hello := &witnessv1.Hello{Host: host, AgentId: "agent-" + host, Start: "copy", Incarnation: "copy"}
	report := &witnessv1.PairReport{Member: &witnessv1.Member{Host: host, Instance: "db"}, Duplicate: true}
	for _, m := range []*witnessv1.SessionRequest{
		{Message: &witnessv1.SessionRequest_Hello{Hello: hello}},
		{Message: &witnessv1.SessionRequest_Heartbeat{Heartbeat: &witnessv1.Heartbeat{
			Sequence: 1, Pairs: []*witnessv1.PairReport{report},
		}}},
	} {
		if err := stream.Send(m); err != nil {
			t.Fatal(err)
		}
	}
	for answer := new(witnessv1.SessionResponse); answer.GetAnswer() == nil; {
		if answer, err = stream.Recv(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestPairMetrics scrapes all nodes before and after a failover. Exactly one exports the pairs, with correct
// values.
func TestPairMetrics(t *testing.T) {
	need.Time(t)
	optional := scrapeReplicaMetrics(t) + scrapeClusterMetrics(t)
	synctest.Test(t, func(t *testing.T) {
		w, a, b := armedPair(t)
		w.startAndAbortDrill(a, b) // first, because a warning prevents a drill
		a.updateReport(func(r *witnessv1.PairReport) {
			r.Engine = &witnessv1.EngineState{Running: true, SystemId: "7", Commits: "held", Position: 5000,
				MirrorAttached: true, MirrorFlushed: 4000, Warnings: []*witnessv1.Warning{
					{Code: "disk_filling", Text: "data"}, {Code: "disk_filling", Text: "WAL"},
				}}
		})
		b.updateReport(func(r *witnessv1.PairReport) { r.FenceLevel = "made up" })
		time.Sleep(time.Second)
		leader := w.waitLeader()
		w.reportAsDuplicate(t, "a", leader)
		for _, id := range w.ids {
			if shows := strings.Contains(w.scrapeMetrics(t, id), "\nwitnessd_pair_armed{"); shows != (id == leader) {
				t.Errorf("%s shows pairs: %v, and the leader is %s", id, shows, leader)
			}
		}
		before := w.scrapeMetrics(t, leader)
		expectSeries(t, before, map[string]float64{
			`witnessd_pair_host_warning_info{code="disk_filling",host="a",pair="sales",severity="warning"}`: 1,

			`witnessd_pair_armed{pair="sales"}`:                                     1,
			`witnessd_pair_failover_ready{pair="sales"}`:                            1,
			`witnessd_pair_commits_held{pair="sales"}`:                              1,
			`witnessd_pair_lag_bytes{pair="sales"}`:                                 1000,
			`witnessd_pair_shared_place_info{pair="sales",place="rack=4"}`:          1,
			`witnessd_shared_place_info{place="site=south"}`:                        1,
			`witnessd_pair_drill_done{pair="sales"}`:                                0,
			`witnessd_pair_rto_seconds{pair="sales"}`:                               300,
			`witnessd_pair_rpo_seconds{pair="sales"}`:                               300,
			`witnessd_pair_outage_estimate_seconds{pair="sales"}`:                   3.5,
			`witnessd_pair_loss_estimate_seconds{pair="sales"}`:                     0,
			`witnessd_pair_host_primary{host="a",pair="sales"}`:                     1,
			`witnessd_pair_host_primary{host="b",pair="sales"}`:                     0,
			`witnessd_pair_host_heard{host="b",pair="sales"}`:                       1,
			`witnessd_pair_host_serving{host="a",pair="sales"}`:                     1,
			`witnessd_pair_host_serving{host="b",pair="sales"}`:                     0,
			`witnessd_pair_host_fence_info{host="a",level="watchdog",pair="sales"}`: 1,
			`witnessd_pair_host_fence_info{host="b",level="unknown",pair="sales"}`:  1,
			`witnessd_pair_host_restart_pending_settings{host="a",pair="sales"}`:    0,
		})
		if !regexp.MustCompile(`\nwitnessd_pair_host_duplicate_info\{address="\S+",copy_address="\S+",host="a"`).MatchString(before) {
			t.Error("no series names a and its copy")
		}
		for _, absent := range []string{"witnessd_pair_promotion_", "witnessd_pair_failover_blocked_info{",
			"witnessd_pair_replica_", "witnessd_pair_spare_", "witnessd_pair_site_", "witnessd_pair_commits_wait"} {
			if strings.Contains(before, "\n"+absent) {
				t.Errorf("%s is there before any failover", absent)
			}
		}
		problems, err := promlint.New(strings.NewReader(before)).Lint()
		if err != nil {
			t.Error(err)
		}
		for _, p := range problems {
			t.Errorf("%s: %s", p.Metric, p.Text)
		}

		a.setSilent(true)
		lost := time.Now()
		w.waitUntil("b serves", 5*time.Second, func() bool {
			v, _ := seriesValue(w.scrapeMetrics(t, leader), `witnessd_pair_host_serving{host="b",pair="sales"}`)
			return v == 1
		})
		took := time.Since(lost).Seconds()
		after := w.scrapeMetrics(t, leader)
		expectSeries(t, after, map[string]float64{
			`witnessd_pair_host_primary{host="b",pair="sales"}`:                        1,
			`witnessd_pair_host_heard{host="a",pair="sales"}`:                          0,
			`witnessd_pair_failover_ready{pair="sales"}`:                               0,
			`witnessd_pair_failover_blocked_info{pair="sales",reason="MIRROR_SILENT"}`: 1,
		})
		const outage = `witnessd_pair_promotion_outage_seconds{pair="sales"}`
		v, there := seriesValue(after, outage)
		if !there || v < took-0.1 || v > took+0.6 {
			t.Errorf("outage of %v s (present: %v), want %v s and at most a heartbeat more", v, there, took)
		}
		promoted, there := seriesValue(after, `witnessd_pair_promotion_timestamp_seconds{pair="sales"}`)
		if age := float64(time.Now().UnixMilli())/1000 - promoted; !there || age < 0 || age > 1 {
			t.Errorf("promoted %v s ago (present: %v), want a moment", age, there)
		}

		// The next leader gets the same values from the record.
		w.stop(leader)
		next := w.scrapeMetrics(t, w.waitLeader())
		expectSeries(t, next, map[string]float64{
			`witnessd_pair_promotion_timestamp_seconds{pair="sales"}`: promoted, outage: v,
			`witnessd_pair_promotion_loss_seconds{pair="sales"}`: 0,
		})
		checkMonitoredMetrics(t, before+after+optional)
	})
}

// startAndAbortDrill starts a drill of sales and stops it before the primary moves.
func (w *world) startAndAbortDrill(a, b *host) {
	w.t.Helper()
	admin := w.adminClient(w.waitLeader())
	for _, h := range []*host{a, b} {
		h.updateReport(func(r *witnessv1.PairReport) { r.Drill = &witnessv1.DrillState{} })
	}
	b.updateReport(func(r *witnessv1.PairReport) { r.Engine.Following = true })
	time.Sleep(3 * time.Second) // until every node is known to support drills
	begun, err := admin.StartDrill(w.t.Context(), &witnessv1.StartDrillRequest{Pair: "sales", Degree: 1})
	if err != nil {
		w.t.Fatal(err)
	}
	expectSeries(w.t, w.scrapeMetrics(w.t, w.waitLeader()), map[string]float64{
		`witnessd_drills`: 1, `witnessd_campaigns{state="under_way"}`: 0, `witnessd_campaign_steps{state="failed"}`: 0,
	})
	if _, err := admin.StopDrill(w.t.Context(), &witnessv1.StopDrillRequest{Pair: "sales"}); err != nil {
		w.t.Fatal(err)
	}
	b.updateReport(func(r *witnessv1.PairReport) { r.Drill = &witnessv1.DrillState{Drill: begun.GetDrill(), Counted: true} })
	w.waitUntil("the drill has ended", 10*time.Second, func() bool { return w.getPair(w.waitLeader()).GetDrill() == nil })
}

// checkMonitoredMetrics checks that nodes export every metric that the alert rules and the dashboard use. An alert on a
// missing metric would silently never fire.
func checkMonitoredMetrics(t *testing.T, metrics string) {
	t.Helper()
	for _, file := range []string{"pairs.yaml", "dashboard.json"} {
		text, err := os.ReadFile("../deploy/monitoring/" + file)
		if err != nil {
			t.Fatal(err)
		}
		names := regexp.MustCompile(`witnessd_[a-z_]+`).FindAllString(string(text), -1)
		if len(names) < 10 {
			t.Errorf("%s asks for %d metrics", file, len(names))
		}
		for _, name := range names {
			if !strings.Contains(metrics, "\n# TYPE "+strings.TrimSuffix(name, "_bucket")+" ") {
				t.Errorf("%s uses %s, which no node exports", file, name)
			}
		}
	}
}

// BenchmarkScrape measures one scrape of a leader with 1,000 reporting pairs.
func BenchmarkScrape(b *testing.B) {
	const pairs = 1000
	w := &world{net: raftstoretest.NewNetwork()}
	web, err := w.net.Host("n1").Listen(7402)
	if err != nil {
		b.Fatal(err)
	}
	runAlone(b, w.net, web)
	conn, err := grpc.NewClient("passthrough:///n1:7401", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return w.net.Host("client").Dial(ctx, address)
		}))
	if err != nil {
		b.Fatal(err)
	}
	defer conn.Close()
	for !strings.Contains(w.scrapeMetrics(b, "n1"), "\nwitnessd_leader 1\n") {
		time.Sleep(100 * time.Millisecond)
	}
	var begun sync.WaitGroup
	for i := range pairs {
		begun.Go(func() {
			if err := beginPair(b.Context(), conn, i); err != nil {
				b.Error(err)
			}
		})
	}
	if begun.Wait(); b.Failed() {
		return
	}
	for strings.Count(w.scrapeMetrics(b, "n1"), "\nwitnessd_pair_host_fence_info{") < 2*pairs {
		time.Sleep(100 * time.Millisecond)
	}
	var size int
	for b.Loop() {
		size = len(w.scrapeMetrics(b, "n1"))
	}
	b.ReportMetric(float64(size), "B/scrape")
	b.ReportMetric(float64(strings.Count(w.scrapeMetrics(b, "n1"), "\nwitnessd_pair_"))/pairs, "series/pair")
}

// beginPair creates a pair and sends one report from each host.
func beginPair(ctx context.Context, conn *grpc.ClientConn, i int) error {
	hosts := []string{fmt.Sprintf("db-%d-a", i), fmt.Sprintf("db-%d-b", i)}
	created, err := witnessv1.NewAdminServiceClient(conn).CreatePair(ctx, &witnessv1.CreatePairRequest{
		Name: fmt.Sprintf("pair-%d", i), Primary: hosts[0],
		Members: []*witnessv1.Member{{Host: hosts[0], Instance: "db"}, {Host: hosts[1], Instance: "db"}},
	}, grpc.WaitForReady(true))
	if err != nil {
		return err
	}
	for _, host := range hosts {
		stream, err := witnessv1.NewAgentServiceClient(conn).Session(ctx)
		if err != nil {
			return err
		}
		for _, m := range []*witnessv1.SessionRequest{
			{Message: &witnessv1.SessionRequest_Hello{Hello: &witnessv1.Hello{Host: host, AgentId: host, Start: "1"}}},
			{Message: &witnessv1.SessionRequest_Heartbeat{Heartbeat: &witnessv1.Heartbeat{Sequence: 1,
				Pairs: []*witnessv1.PairReport{{Pair: created.GetPair().GetId(), FenceLevel: "kernel", FileKnown: true,
					Member: &witnessv1.Member{Host: host, Instance: "db", Engine: "postgres"},
					Engine: &witnessv1.EngineState{Running: true, SystemId: "7", Commits: "held", Position: 5000,
						MirrorAttached: true, MirrorFlushed: 4000, Following: true, Promotable: true}}}}}},
		} {
			if err := stream.Send(m); err != nil {
				return err
			}
		}
	}
	return nil
}
