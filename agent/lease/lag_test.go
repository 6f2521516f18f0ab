package lease_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// TestLacking: a mirror fails, returns far behind and catches up; the agent restarts meanwhile.
func TestLacking(t *testing.T) {
	const probeInterval = 200 * time.Millisecond
	var l lease.LagTracker
	now, position := lease.Instant(time.Hour), uint64(1000)
	observe := func(commits lease.Commits, attached bool, flushed uint64) (time.Duration, bool) {
		now, position = now.Add(time.Second), position+10
		return l.AddSample(&lease.Observation{Began: now, Role: lease.RolePrimary, Timeline: 1, Position: position,
			Commits:        commits,
			MirrorAttached: attached, MirrorFlushed: flushed}, probeInterval)
	}
	expect := func(what string, commits lease.Commits, attached bool, flushed uint64, want time.Duration, wantMore bool) {
		t.Helper()
		if got, more := observe(commits, attached, flushed); got != want || more != wantMore {
			t.Errorf("%s: %v, more: %v, want %v, %v", what, got, more, want, wantMore)
		}
	}
	expect("held", lease.CommitsHeld, true, 1010, 0, false)
	expect("commits wait for a lost mirror", lease.CommitsHeld, false, 0, 0, false)
	expect("alone", lease.CommitsAlone, false, 0, 2*time.Second, false)
	for range 100 {
		observe(lease.CommitsAlone, false, 0)
	}
	expect("long without a mirror", lease.CommitsAlone, false, 0, 103*time.Second, false)
	expect("catching up", lease.CommitsAlone, true, 1010, 104*time.Second, false)
	got, _ := observe(lease.CommitsAlone, true, position-490)
	if got < 50*time.Second || got > 54*time.Second {
		t.Errorf("halfway: %v, want 50s, or slightly more because of dropped samples", got)
	}
	expect("caught up", lease.CommitsAlone, true, position+10, probeInterval, false)
	for range 10 {
		position -= 10
		expect("no writes", lease.CommitsAlone, false, 0, probeInterval, false)
	}
	expect("the mirror returns from an older disk", lease.CommitsAlone, true, 1010, time.Second, true)

	l = lease.LagTracker{}
	expect("agent restart", lease.CommitsAlone, false, 0, probeInterval, true)
	expect("a second later", lease.CommitsAlone, false, 0, time.Second, true)
	expect("the mirror has reached the position at the restart",
		lease.CommitsAlone, true, position-5, 2*time.Second, false)

	l = lease.LagTracker{}
	l.AddSample(&lease.Observation{Began: now, Role: lease.RoleMirror, Timeline: 1, Position: position}, probeInterval)
	expect("promoted", lease.CommitsAlone, false, 0, probeInterval, false)
}

// TestLateSampleIsIgnored: a health check that began before the last one must not reset the lag.
func TestLateSampleIsIgnored(t *testing.T) {
	var l lease.LagTracker
	observe := func(second int, role lease.Role) time.Duration {
		age, _ := l.AddSample(&lease.Observation{Began: lease.Instant(time.Hour).Add(time.Duration(second) * time.Second),
			Role: role, Timeline: 1, Position: uint64(1000 + second), Commits: lease.CommitsAlone}, time.Second)
		return age
	}
	observe(1, lease.RolePrimary)
	before := observe(10, lease.RolePrimary)
	observe(0, lease.RoleMirror)
	if after := observe(11, lease.RolePrimary); after != before+time.Second {
		t.Errorf("the lag went from %v to %v", before, after)
	}
}
