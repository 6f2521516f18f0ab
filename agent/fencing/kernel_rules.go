package fencing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/lease"
)

// Kernel is the part of [fence.Kernel] that the agent uses. Tests replace it.
type Kernel interface {
	Guard(s fence.Service, r fence.Right) error
	Open(instance string, r fence.Right)
	OpenNow(instance string, r fence.Right) error
	Bounded(instance string) bool
	OpenForReads(instance string, until lease.Instant)
	SetAnswers(instance string, answers lease.Answers)
	SetSessions(instance string, d lease.SessionDecision)
	Withholds(instance string) bool
	Shut(instance string) error
	LetGo(instance string) error
	Healthy() error
	Stats() fence.KernelStats
	Close() error
}

// kernelRules is one instance's state in the kernel fence. The loop owns it, except that fence and on are safe
// for concurrent use.
type kernelRules struct {
	name, table string // of the instance and of the nftables table
	log         *slog.Logger

	fence   Kernel // nil: not used
	service fence.Service
	on      atomic.Bool   // the rules are installed, or the kernel fence is retrying to install them
	pending bool          // the first installation is not confirmed yet
	err     error         // why the rules are missing or outdated
	retryAt lease.Instant // when to retry after err
	endless bool          // the port was last opened without expiry
	readers lease.Instant // until when a mirror is open for reads
	former  bool          // the previous agent process may have left the port open for reads
}

// kernelRetryDelay is the wait after the kernel fence rejects rules. The cause may be a DNS record that changes
// soon.
const kernelRetryDelay = time.Second

// installRules installs the rules for s, unless they are current or a retry is not yet due.
func (k *kernelRules) installRules(ctx context.Context, s fence.Service, st *lease.State, now lease.Instant) {
	if sameService(s, k.service) && ((k.on.Load() && k.err == nil) || (k.err != nil && now < k.retryAt)) {
		return
	}
	var right fence.Right
	if until, endless, ok := st.ServeUntil(now); ok {
		right = fence.Right{Until: until, Endless: endless}
	}
	before := k.on.Load()
	bad := k.err
	err := k.fence.Guard(s, right)
	k.service, k.err, k.retryAt = s, nil, now.Add(kernelRetryDelay)
	if err != nil && !errors.Is(err, fence.ErrTryingOn) {
		// Rules that are already installed stay, and are still opened and closed.
		k.err = err
		if bad == nil || bad.Error() != err.Error() {
			k.log.WarnContext(ctx, "cannot apply the kernel fence to this instance; using a weaker level",
				"error", err)
		}
		return
	}
	k.on.Store(true)
	k.endless = k.endless || (!before && right.Endless)
	if !before {
		k.former = true
		k.pending = true
		if err != nil {
			k.log.WarnContext(ctx, "the kernel fence is not installed yet; using a weaker level meanwhile", "error", err)
			return
		}
		k.logOnceActive(ctx)
	}
}

// logOnceActive logs the end of the first installation.
func (k *kernelRules) logOnceActive(ctx context.Context) {
	if k.pending && k.on.Load() && k.fence.Healthy() == nil {
		k.pending = false
		k.log.InfoContext(ctx, "kernel fence active", "table", k.table, "port", k.service.Port)
	}
}

func sameService(x, y fence.Service) bool {
	return fmt.Sprint(x) == fmt.Sprint(y)
}

// openForWrites opens the port for a lease. It waits for the kernel only when an unlimited opening gets an expiry,
// which must happen before a primary requests arming (rule R8).
func (k *kernelRules) openForWrites(ctx context.Context, r lease.Renew) {
	if !k.on.Load() {
		return
	}
	right := fence.Right{Until: r.Until, Endless: r.Endless}
	k.readers = 0
	k.former = false
	if k.endless && !r.Endless {
		if err := k.fence.OpenNow(k.name, right); err != nil {
			k.log.WarnContext(ctx, "the kernel fence has no expiry yet; the pair will not be armed until it has", "error", err)
		}
	} else {
		k.fence.Open(k.name, right)
	}
	k.endless = r.Endless
}

// openForReads admits readers to a mirror for one lease after a health check last confirmed its role. That
// bridges a slow check, but closes a database that hangs or whose agent is dead. The port closes immediately if
// the database is down or writable without a lease: the next process to start may be a former primary, which
// accepts writes until it reaches its partner.
func (k *kernelRules) openForReads(st *lease.State, now lease.Instant, wanted bool) {
	duration := st.File.Timing.Lease
	e := st.Status(now).Engine
	if !k.on.Load() || e.Began == 0 {
		return
	}
	copies := st.File.Epoch > 0 && st.File.Primary != st.Self
	if !e.Running || e.Writable {
		if k.readers > now || (k.former && copies) {
			k.fence.OpenForReads(k.name, 0)
		}
		k.readers = 0
		k.former = false
		return
	}
	until := e.Began.Add(duration)
	if !wanted || !copies || e.Role != lease.RoleMirror || until.Sub(k.readers) < duration/4 {
		return
	}
	k.readers = until
	k.former = false
	k.fence.OpenForReads(k.name, until)
}

// removeRules removes the instance's rules after its pair was removed.
func (k *kernelRules) removeRules(ctx context.Context) {
	if k.fence == nil {
		return
	}
	k.on.Store(false)
	k.err = nil
	k.service = fence.Service{}
	k.readers = 0
	if err := k.fence.LetGo(k.name); err != nil {
		k.log.ErrorContext(ctx, "the kernel fence still blocks the port of a database that is no longer managed; run "+
			"witness-agent fence remove as root", "error", err)
	}
}
