package httpapi

import (
	"math"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link/partner"
	"github.com/witnessd/witnessd/internal/identity/connlimit"
)

// Metrics holds the counters that the agent's loop updates.
type Metrics struct {
	Heartbeats prometheus.Counter
	Answers    prometheus.Counter
	Fences     prometheus.Counter
	RoundTrip  prometheus.Histogram
	rejected   *prometheus.CounterVec
}

// NewMetrics creates and registers the counters.
func NewMetrics(reg *prometheus.Registry) *Metrics {
	m := &Metrics{
		Heartbeats: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "witness_agent_heartbeats_total", Help: "Heartbeats sent to the witness."}),
		Answers: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "witness_agent_answers_total", Help: "Heartbeats that the witness answered."}),
		Fences: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "witness_agent_fences_total", Help: "Times that this agent fenced a database."}),
		RoundTrip: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "witness_agent_answer_seconds", Help: "Time from sending a heartbeat to its answer.",
			Buckets: []float64{.005, .01, .025, .05, .1, .25, .5, 1, 3}}),
	}
	m.rejected = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "witness_agent_turned_away_total",
		Help: "Connections, links and requests from other hosts that this agent rejected or throttled, by reason (" +
			strings.Join(partner.TurnedAway(), ", ") + "; http: on the metrics and role endpoints).",
	}, []string{"reason"})
	// Start the series at zero, or rate() would miss their first increment.
	for _, reason := range append(partner.TurnedAway(), connlimit.Web) {
		m.rejected.WithLabelValues(reason)
	}
	reg.MustRegister(m.Heartbeats, m.Answers, m.Fences, m.RoundTrip, m.rejected)
	return m
}

// CountRejection counts a rejected or throttled connection or request.
func (m *Metrics) CountRejection(reason string) { m.rejected.WithLabelValues(reason).Inc() }

// Counters exports the counts of the watchdog, the hook runner and the kernel fence.
func Counters(unfed, dropped, unlogged func() uint64, kernel func() fence.KernelStats) []prometheus.Collector {
	counter := func(name, help string, count func() uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "witness_agent_" + name, Help: help},
			func() float64 { return float64(count()) })
	}
	return []prometheus.Collector{
		counter("watchdog_failures_total", "Watchdog keepalives that failed.", unfed),
		counter("kernel_fence_rebuilt_total", "Times that the kernel fence was restored after an outside change.",
			func() uint64 { return uint64(kernel().Rebuilt) }),
		counter("kernel_fence_late_total", "Kernel fence renewals that had to be retried.",
			func() uint64 { return uint64(kernel().Late) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "witness_agent_kernel_fence_delay_seconds", Help: "Longest kernel fence renewal since the start.",
		}, func() float64 { return kernel().LongestDelay.Seconds() }),
		counter("hooks_dropped_total", "Role changes whose hooks were skipped because the queue was full.", dropped),
		counter("log_lines_dropped_total", "Log lines that were lost because the log was blocked or failed.", unlogged),
	}
}

// statusMetrics computes gauges from the latest snapshot at each scrape. Like the endpoints, it distrusts a stale
// snapshot.
type statusMetrics struct {
	clock func() lease.Instant
	load  func() *Snapshot

	serving, following, epoch, right, fence, watchdog, warning, warnings, lag *prometheus.Desc
	replica, lagTime, commitsWait                                             *prometheus.Desc
}

func newStatusMetrics(clock func() lease.Instant, load func() *Snapshot) *statusMetrics {
	// Prometheus renames our instance label to exported_instance. The label stays for existing queries.
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("witness_agent_"+name, help, append([]string{"instance", "instance_name"}, labels...), nil)
	}
	return &statusMetrics{
		clock: clock, load: load,
		serving:   desc("serving", "1 if clients may write here as primary."),
		following: desc("following", "1 if the mirror receives changes."),
		epoch:     desc("epoch", "Highest epoch seen."),
		right:     desc("right_seconds", "Time left on the write lease; +Inf: no lease needed, 0: none."),
		fence:     desc("fence_info", "1 for the active fence level.", "level"),
		watchdog:  desc("watchdog", "1 if a watchdog kills the agent, or resets the host, when the agent hangs."),
		warning:   desc("warning", "1 if the instance has a warning: see pair show."),
		warnings:  desc("warning_info", "1 for each code and severity of the instance's warnings.", "code", "severity"),
		lag:       desc("lag_bytes", "Replay lag of this mirror behind the primary's WAL or binlog. Absent while unknown."),

		replica:     desc("replica", "1 if this host is a replica. Absent if the pair has none."),
		lagTime:     desc("lag_seconds", "Replay lag in time, at most. Absent while unknown, or without replicas."),
		commitsWait: desc("commits_wait", "1 while commits wait for a lost mirror. Absent otherwise."),
	}
}

// Describe implements prometheus.Collector.
func (m *statusMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		m.serving, m.following, m.epoch, m.right, m.fence, m.watchdog, m.warning, m.warnings, m.lag,
		m.replica, m.lagTime, m.commitsWait,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m *statusMetrics) Collect(ch chan<- prometheus.Metric) {
	snap := m.load()
	now := m.clock()
	if snap == nil {
		return
	}
	for _, st := range snap.Instances {
		gauge := func(d *prometheus.Desc, v float64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v,
				append([]string{st.Name, st.Name}, labels...)...)
		}
		left, endless := st.remainingLease(now)
		right := left.Seconds()
		if endless {
			right = math.Inf(1)
		}
		gauge(m.serving, boolToFloat(st.IsServing(now) && snap.isFresh(now)))
		gauge(m.following, boolToFloat(st.isFollowing() && snap.isFresh(now)))
		gauge(m.epoch, float64(st.Status.Epoch))
		gauge(m.right, right)
		gauge(m.fence, 1, st.Fence)
		gauge(m.watchdog, boolToFloat(st.Watchdog))
		gauge(m.warning, boolToFloat(st.Status.Engine.Warning != ""))
		series := map[[2]string]bool{}
		for _, w := range st.Status.Engine.Warnings {
			series[[2]string{w.Code, w.Severity.String()}] = true
		}
		for labels := range series {
			gauge(m.warnings, 1, labels[:]...)
		}
		if lag, known := st.lagBytes(now); known {
			gauge(m.lag, float64(lag))
		}
		if st.HasReplicas {
			gauge(m.replica, boolToFloat(st.Status.Replica))
		}
		if lag, known := st.lagTime(now); known && st.HasReplicas {
			gauge(m.lagTime, lag.Seconds())
		}
		if st.Status.CommitsWait {
			gauge(m.commitsWait, 1)
		}
	}
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
