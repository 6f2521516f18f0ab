package health

import (
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	probeSize = 4096
	// A burst ends after burstRequests, or after burstTimeout so that it leaves most of a slow disk to the database.
	burstRequests = 50
	burstTimeout  = 300 * time.Millisecond
)

// probeCounters describe the probes of one disk. They are safe for concurrent use.
type probeCounters struct {
	mu      sync.Mutex
	reading hosthealth.DiskReading
	started uint64 // requests
}

func (p *probeCounters) read() hosthealth.DiskReading {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reading
}

// begin reports false if a probe is running.
func (p *probeCounters) begin() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reading.PendingProbe != 0 {
		return false
	}
	p.started++
	p.reading.PendingProbe = p.started
	return true
}

// count records a completed request. The next one follows at once.
func (p *probeCounters) count(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.started++
	r := &p.reading
	r.Requests = r.Requests + 1
	r.Bytes = r.Bytes + probeSize
	r.PendingProbe = p.started
	r.Busy = r.Busy + took
	r.Waited = r.Waited + took
}

func (p *probeCounters) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reading.PendingProbe = 0
}

// StartProbe starts a probe unless one is running. Nothing waits for its goroutine, which a hung disk blocks forever. A
// probe that fails counts nothing: errors are the engine's to report.
func (m *Meter) StartProbe(kind hosthealth.Probe) {
	if kind == hosthealth.NoProbe || !m.probe.begin() {
		return
	}
	requests := 2
	if kind == hosthealth.BurstProbe {
		requests = burstRequests
	}
	go func(dir string, isTimed bool) {
		defer m.probe.end()
		began := clock.Now()
		runProbe(dir, isTimed, func(took time.Duration) bool {
			m.probe.count(took)
			requests--
			return requests > 0 && clock.Now().Sub(began) < burstTimeout
		})
	}(m.Dir, !m.HasCounters())
}
