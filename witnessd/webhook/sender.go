package webhook

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

// Options configure a Sender. Hooks, Ledger and Propose are required.
type Options struct {
	Hooks  []Hook
	Ledger *ledger.Ledger
	// Propose puts an entry into the log and returns when it is applied on this node.
	Propose func(ctx context.Context, entry []byte) error
	// Transport sends the requests. The default honors the proxy environment variables.
	Transport http.RoundTripper
	// Now is the wall clock, for signatures and metrics.
	Now      func() time.Time
	Registry prometheus.Registerer
	Log      *slog.Logger
}

// Sender calls the webhooks while its node leads.
type Sender struct {
	hooks     []Hook
	ledger    *ledger.Ledger
	propose   func(ctx context.Context, entry []byte) error
	transport http.RoundTripper
	now       func() time.Time
	log       *slog.Logger
	metrics   *metrics
}

// New returns a sender. It reads every secret once, so that a misconfigured node fails at startup.
func New(o Options) (*Sender, error) {
	s := &Sender{
		hooks: o.Hooks, ledger: o.Ledger, propose: o.Propose, transport: o.Transport, now: o.Now, log: o.Log,
	}
	for _, h := range s.hooks {
		if _, err := ReadKeys(h.SecretFile); err != nil {
			return nil, fmt.Errorf("webhook %s: %w", h.Name, err)
		}
	}
	if s.now == nil {
		s.now = clock.Now
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	if s.transport == nil {
		s.transport = &http.Transport{
			Proxy: http.ProxyFromEnvironment, ForceAttemptHTTP2: true,
			MaxIdleConnsPerHost: 1, IdleConnTimeout: time.Minute, MaxResponseHeaderBytes: 64 << 10,
		}
	}
	var err error
	s.metrics, err = newMetrics(s.hooks, s.now, o.Registry)
	return s, err
}

// Run delivers events until ctx ends with the leader's term. It must be called after the term's barrier was
// applied, and returns when all its goroutines have exited.
func (s *Sender) Run(ctx context.Context) {
	if len(s.hooks) == 0 {
		return
	}
	t := &term{Sender: s, newEvents: newBroadcaster(), moved: make(chan struct{}, 1)}
	var parts sync.WaitGroup
	defer parts.Wait()
	parts.Go(func() { t.watchLedger(ctx) })
	parts.Go(func() { t.saveCursors(ctx) })
	for _, h := range s.hooks {
		w := &worker{term: t, hook: h, log: s.log.With("webhook", h.Name)}
		t.workers = append(t.workers, w)
	}
	for _, w := range t.workers {
		parts.Go(func() { w.run(ctx) })
	}
}
