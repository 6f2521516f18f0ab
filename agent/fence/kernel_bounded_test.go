package fence

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// An instance is bounded only after the kernel has confirmed that no element without expiry remains.
func TestKernelBounded(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		see := func(when string, want bool) {
			t.Helper()
			if got := b.Bounded("main"); got != want {
				t.Errorf("%s: bounded %t, want %t", when, got, want)
			}
		}
		bad := errors.New("bad kernel")
		timed := func() Right { return Right{Until: b.now().Add(time.Minute)} }
		see("at first", true)
		if !b.Bounded("nobody") {
			t.Error("an instance without rules is unbounded")
		}
		b.rules.failCall("renew", bad)
		b.Open("main", Right{Endless: true})
		see("endless opening requested", false)
		begun := time.Now()
		err := b.OpenNow("main", timed())
		if !errors.Is(err, ErrTryingOn) || !errors.Is(err, bad) || time.Since(begun) != shutTimeout {
			t.Errorf("%v after %v, want %v after %v", err, time.Since(begun), ErrTryingOn, shutTimeout)
		}
		see("the kernel has not confirmed the expiry", false)
		b.rules.failCall("renew", nil)
		synctest.Sleep(2 * retryDelay)
		see("confirmed", true)
		if err := b.OpenNow("main", Right{Endless: true}); err != nil {
			t.Error(err)
		}
		see("open without expiry", false)
		b.rules.sent = func() { // an endless request arrives while a timed one is being applied
			b.rules.sent = func() {}
			b.Open("main", Right{Endless: true})
		}
		b.Open("main", timed())
		synctest.Wait()
		see("open without expiry again", false)
		if err := b.Shut("main"); err != nil {
			t.Error(err)
		}
		see("shut", true)
		if err := b.OpenNow("nobody", timed()); err == nil || errors.Is(err, ErrTryingOn) {
			t.Errorf("an instance without rules was opened: %v", err)
		}
	})
}

// If Guard and LetGo are called while the kernel fails, the latest call wins.
func TestKernelGuardAndLetGoRetry(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		b.rules.failCall("arrange", errors.New("bad kernel"))
		b.rules.failCall("shut", errors.New("no such set"))
		other := Service{Name: "other", Port: 3}
		for _, err := range []error{
			b.Guard(other, Right{Endless: true}), b.LetGo("other"), b.Guard(other, Right{}), b.LetGo("left"),
		} {
			if !errors.Is(err, ErrTryingOn) {
				t.Errorf("%v, want %v", err, ErrTryingOn)
			}
		}
		if b.Bounded("other") {
			t.Error("bounded, although its old rules may still be open without expiry")
		}
		b.rules.failCall("arrange", nil)
		b.rules.failCall("shut", nil)
		synctest.Sleep(2 * retryDelay)
		if got := b.rules.letGo; len(got) != 1 || got[0] != "left" {
			t.Errorf("released %v, want left", got)
		}
		if !b.Bounded("other") {
			t.Error("not bounded after its rules were installed")
		}
		if err := b.LetGo("other"); err != nil {
			t.Error(err)
		}
		if got := b.rules.letGo; len(got) != 1 || got[0] != "other" {
			t.Errorf("released %v, want other", got)
		}
	})
}

// Rules that cannot be installed yet must not keep other instances' ports open.
func TestKernelShutsDespiteFailedInstall(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		b.Open("main", Right{Endless: true})
		synctest.Wait()
		b.rules.failCall("arrange", errors.New("bad kernel"))
		b.rules.unknown = "other"
		if err := b.Guard(Service{Name: "other", Port: 3}, Right{Until: b.now() + 1}); !errors.Is(err, ErrTryingOn) {
			t.Errorf("%v, want %v", err, ErrTryingOn)
		}
		if err := b.Shut("main"); err != nil || b.rules.openUntil("main") != 0 {
			t.Errorf("open until %v, %v; want it closed", b.rules.openUntil("main"), err)
		}
	})
}

// An installation that fails slowly must not look healthy between its attempts.
func TestKernelIsUnhealthyUntilInstalled(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		synctest.Wait()
		b.Kernel.mu.Lock()
		b.Kernel.rules = &stalledRules{fakeRules: b.rules, installs: 2}
		b.Kernel.mu.Unlock()
		if err := b.Guard(Service{Name: "other", Port: 3}, Right{}); !errors.Is(err, ErrTryingOn) {
			t.Errorf("%v, want %v", err, ErrTryingOn)
		}
		for ; time.Since(b.start) < 2*time.Second; time.Sleep(100 * time.Millisecond) {
			if b.Healthy() == nil {
				t.Errorf("healthy without rules after %v", time.Since(b.start))
			}
		}
		time.Sleep(time.Second)
		if err := b.Healthy(); err != nil {
			t.Error(err)
		}
	})
}

// stalledRules lets the given numbers of calls time out, as on an overloaded host.
type stalledRules struct {
	*fakeRules
	lists, installs int
}

func (r *stalledRules) listInstances() ([]Shown, error) {
	if r.lists--; r.lists >= 0 {
		return nil, errNoAnswer
	}
	return nil, nil
}

func (r *stalledRules) installRules(makePlan func() plan) error {
	if r.installs--; r.installs >= 0 {
		time.Sleep(time.Second)
		return errNoAnswer
	}
	return r.fakeRules.installRules(makePlan)
}

func TestKernelOpensOnAStalledHost(t *testing.T) {
	inBubble(t, func(t *testing.T, b *kernelFixture) {
		for stalls, want := range map[int]error{1: nil, 2: errNoAnswer} {
			o := b.o
			o.Alarm = nil
			o.dial = func(KernelOptions) (ruleset, error) {
				return &stalledRules{fakeRules: b.rules, lists: 1, installs: stalls}, nil
			}
			k, err := OpenKernel(t.Context(), o)
			if err == nil {
				err = k.Close()
			}
			if !errors.Is(err, want) {
				t.Errorf("after %d stalls: %v, want %v", stalls, err, want)
			}
		}
	})
}
