package webhook

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics tracks each webhook on this node. A follower sends nothing and has no backlog.
type metrics struct {
	delivered *prometheus.CounterVec
	failed    *prometheus.CounterVec

	mu     sync.Mutex
	oldest map[string]int64 // by webhook: time of the event being delivered, in Unix milliseconds
}

func newMetrics(hooks []Hook, now func() time.Time, registry prometheus.Registerer) (*metrics, error) {
	m := &metrics{
		delivered: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "witnessd_webhook_delivered_total",
			Help: "Webhook messages that this node has delivered.",
		}, []string{"webhook"}),
		failed: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "witnessd_webhook_failed_total",
			Help: "Failed webhook delivery attempts on this node; each is retried.",
		}, []string{"webhook"}),
		oldest: make(map[string]int64),
	}
	if registry == nil {
		registry = prometheus.NewRegistry()
	}
	all := []prometheus.Collector{m.delivered, m.failed}
	for _, h := range hooks {
		m.delivered.WithLabelValues(h.Name) // start at zero, or rate() would miss the first increment
		m.failed.WithLabelValues(h.Name)
		all = append(all, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name:        "witnessd_webhook_oldest_undelivered_seconds",
			Help:        "Age of the oldest undelivered event of a webhook; 0 if there is none.",
			ConstLabels: prometheus.Labels{"webhook": h.Name},
		}, func() float64 { return m.pendingAge(h.Name, now()) }))
	}
	for _, c := range all {
		if err := registry.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func (m *metrics) setPending(webhook string, at int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.oldest[webhook] = at
}

func (m *metrics) clearPending(webhook string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.oldest, webhook)
}

func (m *metrics) pendingAge(webhook string, now time.Time) float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	at, waits := m.oldest[webhook]
	if !waits {
		return 0
	}
	return max(0, now.Sub(time.UnixMilli(at)).Seconds())
}
