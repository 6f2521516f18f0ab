package fence

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// fakeRules stands in for the kernel's packet filter, with virtual time.
type fakeRules struct {
	mu        sync.Mutex
	now       func() lease.Instant
	opened    map[string]lease.Instant // until when the kernel lets clients in
	calls     []string
	fail      map[string]error // by call
	token     func()           // between the token and the states
	sent      func()           // between the states and the kernel's work
	installed []string
	letGo     []string
	unknown   string // has no sets: closing it fails
}

func (r *fakeRules) recordCall(name string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls = append(r.calls, name)
	return r.fail[name]
}

func (r *fakeRules) failCall(name string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fail[name] = err
}

func (r *fakeRules) countCalls(name string) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.calls {
		if c == name {
			n++
		}
	}
	return n
}

func (r *fakeRules) shut(services []Service) error {
	if err := r.recordCall("shut"); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.ContainsFunc(services, func(s Service) bool { return s.Name == r.unknown }) {
		return errLost
	}
	for _, s := range services {
		delete(r.opened, s.Name)
	}
	return nil
}

func (r *fakeRules) renew(states func() []state) error {
	if err := r.recordCall("renew"); err != nil {
		return err
	}
	r.token()
	list := states()
	r.sent()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range list {
		delete(r.opened, s.service.Name)
		if s.endless {
			r.opened[s.service.Name] = 1 << 62
		} else if s.left > 0 {
			r.opened[s.service.Name] = r.now().Add(s.left)
		}
	}
	return nil
}

func (r *fakeRules) installRules(makePlan func() plan) error {
	if err := r.recordCall("arrange"); err != nil {
		return err
	}
	p := makePlan()
	r.sent()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.installed, r.letGo = nil, p.letGo
	for _, s := range p.states {
		r.installed = append(r.installed, s.service.Name)
	}
	return nil
}

func (r *fakeRules) listInstances() ([]Shown, error) { return nil, r.recordCall("left") }

func (r *fakeRules) destroySockets(Service) error { return r.recordCall("destroy") }

func (*fakeRules) listWithheldSessions(Service) (lease.Sessions, error) { return lease.Sessions{}, nil }

func (r *fakeRules) withholdSessions(Service, lease.Sessions, lease.Sessions) (lease.Sessions, error) {
	return lease.Sessions{}, r.recordCall("sessions")
}

func (r *fakeRules) checkIntact() error       { return r.recordCall("intact") }
func (r *fakeRules) changes() <-chan struct{} { return nil }
func (r *fakeRules) close() error             { return r.recordCall("close") }

func (r *fakeRules) openUntil(name string) lease.Instant {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.opened[name]
}

// kernelFixture is a Kernel over fakeRules, with one instance, in virtual time.
type kernelFixture struct {
	*Kernel
	rules *fakeRules
	slept atomic.Int64 // time in suspend, which only the lease clock counts
	start time.Time
}

func inBubble(t *testing.T, test func(t *testing.T, b *kernelFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &kernelFixture{start: time.Now(), rules: &fakeRules{
			opened: map[string]lease.Instant{}, fail: map[string]error{}, token: func() {}, sent: func() {},
		}}
		b.rules.now = b.now
		k, err := OpenKernel(t.Context(), KernelOptions{
			Clock: b.now,
			Services: []StartService{
				{Service: Service{Name: "main", Port: 1}},
				{Service: Service{Name: "here", Port: 2, Partners: []netip.Addr{netip.IPv6Loopback()}}},
			},
			seams: seams{
				addresses: func() ([]netip.Addr, error) { return nil, nil },
				dial:      func(KernelOptions) (ruleset, error) { return b.rules, nil },
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		b.Kernel = k
		test(t, b)
		if err := k.Close(); err != nil {
			t.Error(err)
		}
	})
}

func (b *kernelFixture) now() lease.Instant {
	return lease.Instant(int64(time.Since(b.start))+b.slept.Load()) + 1
}

// The time by which an element may outlive its lease must fit into the fence's time budget.
func TestKernelTokenFits(t *testing.T) {
	const ticks = 2 * 10 * time.Millisecond
	if work := lease.FenceTime - tokenLife - ticks; work < 50*time.Millisecond {
		t.Errorf("a token of %v leaves %v for the kernel's work", tokenLife, work)
	}
}

func TestKernelLeavesOutWhatItCannotFence(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		if got := strings.Join(b.rules.installed, ","); got != "main" {
			t.Errorf("fenced: %s, want main", got)
		}
	})
}

func TestKernelRenewsAndCloses(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		until := b.now().Add(time.Second)
		b.Open("main", Right{Until: until})
		b.Open("nobody", Right{Endless: true})
		synctest.Wait()
		if got := b.rules.openUntil("main"); got != until {
			t.Errorf("open until %v, want %v", got, until)
		}
		synctest.Sleep(time.Second)
		if got := b.rules.openUntil("main"); got != 0 {
			t.Error("the agent did not close the port on expiry")
		}
		time.Sleep(time.Minute)
		if n := b.rules.countCalls("shut"); n != 1 {
			t.Errorf("closed %d times, want once", n)
		}
		b.Open("main", Right{Until: b.now().Add(shortestOpening - 1)})
		synctest.Wait()
		if got := b.rules.openUntil("main"); got != 0 {
			t.Error("opened for a nearly expired lease")
		}
		if n := b.rules.countCalls("renew"); n != 2 {
			t.Errorf("%d renewals, want 2", n)
		}
	})
}

// A shorter lease replaces a longer one.
func TestKernelShortens(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		b.Open("main", Right{Endless: true})
		synctest.Wait()
		until := b.now().Add(time.Second)
		b.Open("main", Right{Until: until})
		synctest.Wait()
		if got := b.rules.openUntil("main"); got != until {
			t.Errorf("open until %v, want %v", got, until)
		}
	})
}

// While the kernel is slow, the latest request wins, each is applied once, and Shut has priority.
func TestKernelCoalesces(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		release := make(chan struct{})
		b.rules.sent = func() { <-release }
		for i := range 100 {
			b.Open("main", Right{Until: b.now().Add(time.Duration(i+1) * time.Second)})
		}
		synctest.Wait()
		begun := time.Now()
		if err := b.Shut("main"); err == nil || time.Since(begun) != shutTimeout {
			t.Errorf("shut: %v after %v, want an error after %v", err, time.Since(begun), shutTimeout)
		}
		time.Sleep(lease.FenceTime)
		if b.Healthy() == nil {
			t.Error("healthy while the kernel does not answer")
		}
		close(release)
		time.Sleep(time.Second)
		if err := b.Healthy(); err != nil {
			t.Error(err)
		}
		if got := b.rules.openUntil("main"); got != 0 {
			t.Error("an Open was applied after a later Shut")
		}
		if n := b.rules.countCalls("renew"); n > 2 {
			t.Errorf("%d renewals for a burst of 100 requests", n)
		}
		if err := b.Shut("main"); err != nil {
			t.Error(err)
		}
	})
}

// The process is paused between adding the token and reading the clock, and Shut is called meanwhile.
func TestKernelShutBetweenTokenAndClock(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		b.rules.token = func() {
			b.rules.token = func() {}
			_ = b.Shut("main")
		}
		b.Open("main", Right{Endless: true})
		time.Sleep(time.Second)
		if got := b.rules.openUntil("main"); got != 0 {
			t.Error("opened after it was shut")
		}
	})
}

func TestKernelRetriesFailures(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		b.Open("main", Right{Endless: true})
		synctest.Wait()
		bad := errors.New("bad kernel")
		b.rules.failCall("shut", bad)
		b.rules.failCall("arrange", bad)
		if err := b.Shut("main"); !errors.Is(err, bad) {
			t.Errorf("shut: %v, want %v", err, bad)
		}
		if err := b.Healthy(); err != nil {
			t.Errorf("unhealthy after a moment: %v", err)
		}
		time.Sleep(time.Second)
		if err := b.Healthy(); !errors.Is(err, bad) {
			t.Errorf("healthy is %v, want %v", err, bad)
		}
		b.rules.failCall("shut", nil)
		b.rules.failCall("arrange", nil)
		synctest.Sleep(2 * retryDelay)
		if got := b.rules.openUntil("main"); got != 0 || b.Healthy() != nil {
			t.Errorf("open until %v, healthy %v; want it closed eventually", got, b.Healthy())
		}
		b.rules.failCall("renew", errTokenOut)
		b.Open("main", Right{Endless: true})
		time.Sleep(time.Second)
		b.rules.failCall("renew", nil)
		synctest.Sleep(2 * retryDelay)
		if b.rules.openUntil("main") == 0 || b.Stats().Late == 0 {
			t.Errorf("not opened, or not counted: %+v", b.Stats())
		}
	})
}

// maxResumeDelay is how late a polling fence notices that the host was suspended.
const maxResumeDelay = 100 * time.Millisecond

// The host is suspended, which the kernel's timeouts do not count.
func TestKernelAfterSleep(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		b.Open("main", Right{Until: b.now().Add(10 * time.Second)})
		synctest.Wait()
		b.slept.Store(int64(time.Minute))
		synctest.Sleep(maxResumeDelay)
		if got := b.rules.openUntil("main"); got != 0 {
			t.Error("still open after a suspend")
		}
	})
}

// The host is suspended, or the clock jumps, between reading the clock and the kernel's transaction.
func TestKernelSleepsInRenewal(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		b.rules.sent = func() {
			b.rules.sent = func() {}
			b.slept.Store(int64(10 * time.Second))
		}
		until := b.now().Add(30 * time.Second)
		b.Open("main", Right{Until: until})
		synctest.Sleep(maxResumeDelay)
		if got := b.rules.openUntil("main"); got != until {
			t.Errorf("open until %v, want %v", got, until)
		}
	})
}

func TestKernelRestoresItsRules(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		time.Sleep(10 * checkInterval)
		if n := b.rules.countCalls("intact"); n < 9 || n > 11 {
			t.Errorf("checked %d times in %v", n, 10*checkInterval)
		}
		before := b.rules.countCalls("arrange")
		b.rules.failCall("intact", errLost)
		b.rules.failCall("arrange", errors.New("not now"))
		time.Sleep(checkInterval + retryDelay)
		b.rules.failCall("intact", nil)
		b.rules.failCall("arrange", nil)
		synctest.Sleep(checkInterval)
		if b.Stats().Rebuilt == 0 {
			t.Error("not counted")
		}
		if b.rules.countCalls("arrange") == before || b.Healthy() != nil {
			t.Error("rules not restored")
		}
	})
}

func TestKernelGuardWaitsForTheKernel(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		b.rules.failCall("arrange", errors.New("bad kernel"))
		other := Service{Name: "other", Port: 3}
		if err := b.Guard(other, Right{}); err == nil || strings.Contains(strings.Join(b.rules.installed, ","), "other") {
			t.Errorf("guard: %v", err)
		}
		b.rules.failCall("arrange", nil)
		if err := b.Guard(other, Right{}); err != nil {
			t.Error(err)
		}
		n := b.rules.countCalls("arrange")
		if err := b.Guard(other, Right{}); err != nil || b.rules.countCalls("arrange") != n {
			t.Errorf("guarded again: %v, %d changes", err, b.rules.countCalls("arrange")-n)
		}
		if err := b.LetGo("other"); err != nil || strings.Join(b.rules.installed, ",") != "main" {
			t.Errorf("let go: %v, %v", err, b.rules.installed)
		}
	})
}
