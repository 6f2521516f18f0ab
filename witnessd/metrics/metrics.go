// Package metrics exports a witness node's Prometheus metrics: counters that the node updates, gauges that are read at
// scrape time, and the per-pair and per-cluster series of the leader.
package metrics

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/connlimit"
	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/rpc"
)

// RejectedRaft is the reason label for connections rejected on the Raft port.
const RejectedRaft = "raft"

// Sources is the node state that gauges read at scrape time.
type Sources struct {
	NodeID         string
	Ledger         *ledger.Ledger
	Store          *raftstore.Store
	Server         *rpc.Server
	Identity       *identity.Keeper // nil with --insecure
	DiskFree       func() uint64    // bytes
	LastBackup     func() time.Time
	BackupInterval time.Duration

	DroppedLogLines func() uint64
}

// Recorder holds the counters and histograms that the leader and the listeners update. Gauges are read at scrape
// time.
type Recorder struct {
	heartbeats *prometheus.CounterVec
	taken      prometheus.Counter // cached, to avoid a label lookup per heartbeat
	answers    prometheus.Histogram
	commits    prometheus.Histogram
	proposals  *prometheus.CounterVec
	pairs      *prometheus.GaugeVec
	rejected   *prometheus.CounterVec
	deferred   *prometheus.CounterVec
}

// New returns a recorder with all series at zero.
func New() *Recorder {
	m := &Recorder{
		deferred: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "witnessd_changes_put_off_total",
			Help: "Times that a change had to wait because too many pairs changed at once, by kind (exposure, failover).",
		}, []string{"kind"}),
		heartbeats: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "witnessd_heartbeats_total",
			Help: "Heartbeats received as the leader, by result (taken; dropped: superseded by a newer one).",
		}, []string{"result"}),
		answers: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "witnessd_answer_seconds",
			Help:    "Time from receiving a heartbeat to answering it, mostly spent on quorum confirmation.",
			Buckets: []float64{.005, .01, .025, .05, .075, .1, .15, .25, .5, 1, 2.5},
		}),
		commits: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "witnessd_commit_seconds",
			Help:    "Time from proposing a change as the leader until it is applied, mostly spent on disk writes.",
			Buckets: []float64{.0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5},
		}),
		proposals: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "witnessd_proposals_total",
			Help: "Changes that this node proposed, by outcome (applied, refused, dropped, unknown).",
		}, []string{"outcome"}),
		pairs: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "witnessd_pairs",
			Help: "Pairs in this node's ledger, by state.",
		}, []string{"state"}),
	}
	m.rejected = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "witnessd_turned_away_total",
		Help: "Connections and calls that this node rejected or delayed, by reason (" +
			strings.Join(rpc.RejectionReasons(), ", ") + "; raft: on the Raft port; http: on the metrics port).",
	}, []string{"reason"})
	// Create all series at zero, or rate() would miss their first increment.
	m.taken = m.heartbeats.WithLabelValues("taken")
	m.heartbeats.WithLabelValues("dropped")
	m.deferred.WithLabelValues("exposure")
	m.deferred.WithLabelValues("failover")
	for _, reason := range append(rpc.RejectionReasons(), RejectedRaft, connlimit.Web) {
		m.rejected.WithLabelValues(reason)
	}
	for _, outcome := range []string{"applied", "refused", "dropped", "unknown"} {
		m.proposals.WithLabelValues(outcome)
	}
	return m
}

// HeartbeatTaken implements leader.Observer.
func (m *Recorder) HeartbeatTaken() { m.taken.Inc() }

// HeartbeatDropped implements leader.Observer.
func (m *Recorder) HeartbeatDropped() { m.heartbeats.WithLabelValues("dropped").Inc() }

// Answered implements leader.Observer.
func (m *Recorder) Answered(after time.Duration) { m.answers.Observe(after.Seconds()) }

// Committed records the latency of a commit.
func (m *Recorder) Committed(after time.Duration) { m.commits.Observe(after.Seconds()) }

// TurnedAway counts a rejected connection or call.
func (m *Recorder) TurnedAway(why string) { m.rejected.WithLabelValues(why).Inc() }

// Proposed implements leader.Observer.
func (m *Recorder) Proposed(outcome string) { m.proposals.WithLabelValues(outcome).Inc() }

// PutOff implements leader.Observer.
func (m *Recorder) PutOff(kind string) { m.deferred.WithLabelValues(kind).Inc() }

// Register adds these metrics and the node's gauges to a registry.
func (m *Recorder) Register(registry prometheus.Registerer, n Sources) error {
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	}
	for _, c := range append(identityMetrics(n.Identity),
		m.heartbeats, m.answers, m.commits, m.proposals, m.rejected, m.deferred,
		pairStates{m.pairs, n.Ledger}, newCampaignMetrics(n.Ledger),
		gauge("witnessd_leader", "1 if this node is the Raft leader.", func() float64 {
			return boolValue(n.Store.State() == raftstore.Leader)
		}),
		gauge("witnessd_voting", "1 if this node is a voter and has a leader.", func() float64 {
			st := n.Store.Status()
			voter := slices.ContainsFunc(n.Store.Servers(), func(s raftstore.Server) bool {
				return s.ID == n.NodeID && !s.Nonvoter
			})
			return boolValue(voter && st.Leader != "" && !st.Empty && !st.CatchingUp)
		}),
		gauge("witnessd_term", "Current Raft term.", func() float64 { return float64(n.Store.CurrentTerm()) }),
		gauge("witnessd_applied_index", "Index of the last Raft log entry applied on this node.", func() float64 {
			return float64(n.Ledger.AppliedIndex())
		}),
		gauge("witnessd_sessions", "Agent sessions on this node.", func() float64 { return float64(n.Server.Sessions()) }),
		gauge("witnessd_report_interval_seconds",
			"Report interval for healthy hosts that this node last sent; 0 means each pair's heartbeat interval.",
			func() float64 { return n.Server.ReportInterval().Seconds() }),
		gauge("witnessd_disk_free_bytes", "Free space in the data directory.", func() float64 {
			return float64(n.DiskFree())
		}),
		gauge("witnessd_backup_last_seconds",
			"Unix time of this node's newest backup; 0 if it has none.",
			func() float64 { return float64(max(0, n.LastBackup().Unix())) }),
		gauge("witnessd_backup_interval_seconds", "Interval between this node's backups; 0 if they are disabled.",
			func() float64 { return n.BackupInterval.Seconds() }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "witnessd_log_lines_dropped_total", Help: "Log lines that were lost because the log was blocked or failed.",
		}, func() float64 { return float64(n.DroppedLogLines()) }),
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	) {
		if err := registry.Register(c); err != nil {
			return err
		}
	}
	return nil
}

// pairStates counts the ledger's pairs by state at scrape time.
type pairStates struct {
	*prometheus.GaugeVec
	ledger *ledger.Ledger
}

func (p pairStates) Collect(ch chan<- prometheus.Metric) {
	counts := make(map[string]int)
	for _, state := range leader.States() {
		counts[state] = 0
	}
	for r := range p.ledger.All() {
		counts[leader.State(r)]++
	}
	for state, n := range counts {
		p.WithLabelValues(state).Set(float64(n))
	}
	p.GaugeVec.Collect(ch)
}

// Handler serves the metrics of a registry and, on the leader, those of each pair and cluster.
func Handler(registry prometheus.Gatherer, server *rpc.Server) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		promhttp.HandlerFor(prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
			own, err := registry.Gather()
			return slices.Concat(own, gatherPairs(r.Context(), server), gatherClusters(r.Context(), server)), err
		}), promhttp.HandlerOpts{}).ServeHTTP(w, r)
	})
}

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
