package agent

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/lease"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// fakeKernel records its calls, and opens and closes like the real kernel fence.
type fakeKernel struct {
	w *world

	mu       sync.Mutex
	refuses  error // by Guard
	stuck    bool  // Open changes nothing
	rules    bool
	opened   bool
	found    []fence.StartService
	guarded  []fence.Service
	until    lease.Instant
	endless  bool
	readers  lease.Instant
	shuts    []time.Time
	letGo    int
	closed   int
	answers  []lease.Answers // each change
	sessions lease.SessionDecision
}

func (k *fakeKernel) open(_ context.Context, o fence.KernelOptions) (kernelFence, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.found, k.opened = o.Services, true
	for _, s := range o.Services {
		k.rules, k.until, k.endless = true, s.Right.Until, s.Right.Endless
	}
	return k, nil
}

func (k *fakeKernel) Guard(s fence.Service, r fence.Right) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.guarded = append(k.guarded, s)
	if k.refuses != nil {
		return k.refuses
	}
	if !k.rules {
		k.rules, k.until, k.endless = true, r.Until, r.Endless
	}
	return nil
}

// Open is ignored without rules.
func (k *fakeKernel) Open(_ string, r fence.Right) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.rules && !k.stuck {
		k.until, k.endless, k.readers = r.Until, r.Endless, 0
	}
}

func (k *fakeKernel) OpenNow(name string, r fence.Right) error {
	k.Open(name, r)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.stuck {
		return errors.New("the kernel does not answer")
	}
	return nil
}

func (k *fakeKernel) Bounded(string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return !k.endless
}

func (k *fakeKernel) OpenForReads(_ string, until lease.Instant) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.rules {
		k.until, k.endless, k.readers = 0, false, until
	}
}

func (k *fakeKernel) Shut(string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.until, k.endless, k.readers = 0, false, 0
	k.shuts = append(k.shuts, time.Now())
	return nil
}

func (k *fakeKernel) LetGo(string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.letGo++
	k.rules, k.readers = false, 0
	return nil
}

func (k *fakeKernel) Healthy() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if errors.Is(k.refuses, fence.ErrTryingOn) {
		return k.refuses
	}
	return nil
}

func (k *fakeKernel) Stats() fence.KernelStats { return fence.KernelStats{} }

func (k *fakeKernel) Close() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.closed++
	return nil
}

// admittedClients returns which clients can connect now.
func (k *fakeKernel) admittedClients() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch now := k.w.clock(); {
	case !k.rules:
		return "all, without rules"
	case k.endless:
		return "all, without expiry"
	case now < k.until:
		return "all"
	case now < k.readers:
		return "readers"
	}
	return "none"
}

func (k *fakeKernel) wantAdmitted(t *testing.T, when, want string) {
	t.Helper()
	if got := k.admittedClients(); got != want {
		t.Errorf("%s: admits %s, want %s", when, got, want)
	}
}

// kernelCalls holds the calls recorded so far.
type kernelCalls struct {
	found         []fence.StartService
	guarded       []fence.Service
	until         lease.Instant
	shuts         int
	letGo, closed int
}

func (k *fakeKernel) copyState() kernelCalls {
	k.mu.Lock()
	defer k.mu.Unlock()
	return kernelCalls{
		found: slices.Clone(k.found), guarded: slices.Clone(k.guarded), until: k.until, shuts: len(k.shuts),
		letGo: k.letGo, closed: k.closed,
	}
}

// newFencedHost returns a host with a kernel fence.
func (w *world) newFencedHost(name string) *testHost {
	h := w.newHost(name)
	h.kernel = &fakeKernel{w: w}
	return h
}

// fencedMirror returns a host with a running mirror.
func (w *world) fencedMirror() *testHost {
	w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
	h := w.newFencedHost("db2")
	h.db.st.Running, h.db.st.Role, h.db.st.Run = true, engine.RoleMirror, "run0"
	return h
}
