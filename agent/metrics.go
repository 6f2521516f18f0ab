package agent

import (
	"math"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/admission"
)

// metrics are what the loop counts.
type metrics struct {
	heartbeats prometheus.Counter
	answers    prometheus.Counter
	fences     prometheus.Counter
	roundTrip  prometheus.Histogram
	turned     *prometheus.CounterVec
}

func newMetrics(reg *prometheus.Registry) *metrics {
	m := &metrics{
		heartbeats: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "witness_agent_heartbeats_total", Help: "Heartbeats sent to the witness."}),
		answers: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "witness_agent_answers_total", Help: "Heartbeats that the witness answered."}),
		fences: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "witness_agent_fences_total", Help: "Times that this agent ended service."}),
		roundTrip: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "witness_agent_answer_seconds", Help: "Time from sending a heartbeat to its answer.",
			Buckets: []float64{.005, .01, .025, .05, .1, .25, .5, 1, 3}}),
	}
	m.turned = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "witness_agent_turned_away_total",
		Help: "Connections, links and requests of other hosts that this agent has refused or held up, by reason (" +
			strings.Join(link.TurnedAway(), ", ") + "; http: at that of metrics and roles).",
	}, []string{"reason"})
	// A rate over a series that appears with its first count misses that count.
	for _, reason := range append(link.TurnedAway(), admission.Web) {
		m.turned.WithLabelValues(reason)
	}
	reg.MustRegister(m.heartbeats, m.answers, m.fences, m.roundTrip, m.turned)
	return m
}

func (m *metrics) turnedAway(reason string) { m.turned.WithLabelValues(reason).Inc() }

// counters are what other parts of the agent count.
func counters(unfed, dropped func() uint64, kernel func() fence.KernelStats) []prometheus.Collector {
	counter := func(name, help string, count func() uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "witness_agent_" + name, Help: help},
			func() float64 { return float64(count()) })
	}
	return []prometheus.Collector{
		counter("watchdog_failures_total", "Times that a watchdog could not be fed.", unfed),
		counter("kernel_fence_rebuilt_total", "Times that the kernel's fence was changed by others and put back.",
			func() uint64 { return uint64(kernel().Rebuilt) }),
		counter("kernel_fence_late_total", "Renewals of the kernel's fence that had to be done again.",
			func() uint64 { return uint64(kernel().Late) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "witness_agent_kernel_fence_delay_seconds", Help: "Longest renewal of the kernel's fence since the start.",
		}, func() float64 { return kernel().LongestDelay.Seconds() }),
		counter("hooks_dropped_total", "Changes of role that no hook was run for, because too many waited.", dropped),
	}
}

// statusMetrics are made at each scrape from what was last published, and like the endpoints do not believe a stuck
// loop.
type statusMetrics struct {
	clock func() hold.Instant
	look  func() *snapshot

	serving, following, epoch, right, fence, watchdog, warning, warnings, lag *prometheus.Desc
}

func newStatusMetrics(clock func() hold.Instant, look func() *snapshot) *statusMetrics {
	// Prometheus has a label instance of its own and calls ours exported_instance. It stays for those who ask by that.
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("witness_agent_"+name, help, append([]string{"instance", "instance_name"}, labels...), nil)
	}
	return &statusMetrics{
		clock: clock, look: look,
		serving:   desc("serving", "1 if clients may write here as primary."),
		following: desc("following", "1 if the mirror receives changes."),
		epoch:     desc("epoch", "Highest epoch heard."),
		right:     desc("right_seconds", "How long the right to serve lasts; +Inf: no end, 0: none."),
		fence:     desc("fence_info", "1 for the level of the fence in force.", "level"),
		watchdog:  desc("watchdog", "1 if a watchdog ends the agent, or the host, when the agent hangs."),
		warning:   desc("warning", "1 if something wants attention although the host does its part: see pair show."),
		warnings:  desc("warning_info", "1 for each code and severity of the instance's warnings.", "code", "severity"),
		lag: desc("lag_bytes", "What readers at this mirror do not see yet of the primary's log. "+
			"Absent while it is not known."),
	}
}

// Describe implements prometheus.Collector.
func (m *statusMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		m.serving, m.following, m.epoch, m.right, m.fence, m.watchdog, m.warning, m.warnings, m.lag,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m *statusMetrics) Collect(ch chan<- prometheus.Metric) {
	snap, now := m.look(), m.clock()
	if snap == nil {
		return
	}
	for _, st := range snap.instances {
		gauge := func(d *prometheus.Desc, v float64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v,
				append([]string{st.name, st.name}, labels...)...)
		}
		left, endless := st.right(now)
		right := left.Seconds()
		if endless {
			right = math.Inf(1)
		}
		gauge(m.serving, flag(st.serving(now) && snap.fresh(now)))
		gauge(m.following, flag(st.follows() && snap.fresh(now)))
		gauge(m.epoch, float64(st.status.Epoch))
		gauge(m.right, right)
		gauge(m.fence, 1, st.fence)
		gauge(m.watchdog, flag(st.watchdog))
		gauge(m.warning, flag(st.status.Engine.Warning != ""))
		series := map[[2]string]bool{}
		for _, w := range st.status.Engine.Warnings {
			series[[2]string{w.Code, w.Severity.String()}] = true
		}
		for labels := range series {
			gauge(m.warnings, 1, labels[:]...)
		}
		if lag, known := st.behind(now); known {
			gauge(m.lag, float64(lag))
		}
	}
}

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
