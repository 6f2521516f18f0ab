package fencing

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/lease"
)

// maxKernelRetryDelay caps the backoff on a host that never gets a kernel fence.
const maxKernelRetryDelay = 10 * time.Second

// kernelRetry is the state of the attempts to open a kernel fence that was unavailable at startup, as when its modules
// load slowly. The loop owns it.
type kernelRetry struct {
	delay   time.Duration // 0: no retry is needed
	at      lease.Instant
	pending chan kernelResult // nil unless an attempt is running
}

type kernelResult struct {
	kernel   Kernel
	services []fence.StartService
	err      error
}

func (r *kernelRetry) schedule(now lease.Instant) {
	r.delay = min(max(2*r.delay, kernelRetryDelay), maxKernelRetryDelay)
	r.at = now.Add(r.delay)
	r.pending = nil
}

// Instances yields the fences of each instance, with its state.
type Instances = iter.Seq2[*Instance, *lease.State]

// RetryKernel starts an attempt if one is due, or handles its result. It does not wait for the attempt, and reports
// whether the kernel fence has just become available.
func (h *Host) RetryKernel(ctx context.Context, instances Instances, now lease.Instant) bool {
	r := &h.retry
	select {
	case result := <-r.pending:
		h.kernelErr = result.err
		if result.err != nil {
			r.schedule(now)
			return false
		}
		*r = kernelRetry{}
		h.adoptKernel(ctx, instances, result)
		return true
	default:
	}
	if r.delay > 0 && r.pending == nil && now >= r.at {
		h.startRetry(ctx, instances, now)
	}
	return false
}

func (h *Host) startRetry(ctx context.Context, instances Instances, now lease.Instant) {
	// A lease could expire during a slow attempt, so leased instances get their rules afterwards. The others must be
	// named now, or a port that an earlier start left open without expiry would be closed.
	var services []fence.StartService
	for f, s := range instances {
		if _, endless, _ := s.ServeUntil(now); endless {
			services = append(services,
				fence.StartService{Service: h.kernelService(f.o.Config, f.barred), Right: fence.Right{Endless: true}})
		}
	}
	pending := make(chan kernelResult, 1)
	h.retry.pending = pending
	h.running.Go(func() {
		kernel, err := h.newKernel(ctx, services)
		pending <- kernelResult{kernel, services, err}
		h.o.OnRetryEnded()
	})
}

// adoptKernel applies each instance's current state to a kernel fence that has just become available.
func (h *Host) adoptKernel(ctx context.Context, instances Instances, result kernelResult) {
	h.kernel.Store(&result.kernel)
	for f, s := range instances {
		f.kernel.fence = result.kernel
		isThis := func(named fence.StartService) bool { return named.Service.Name == f.kernel.name }
		if s.File.Epoch == 0 && slices.ContainsFunc(result.services, isThis) {
			f.RemoveRules(ctx) // its pair was removed during the attempt
		}
	}
	for f, s := range instances {
		k := &f.kernel
		f.UpdateRules(ctx, s)
		if !k.on.Load() {
			continue
		}
		// Rules that existed already have kept their state.
		if until, endless, ok := s.ServeUntil(h.o.Clock()); ok {
			k.endless = true
			k.openForWrites(ctx, lease.Renew{Until: until, Endless: endless})
		} else {
			k.fence.Open(k.name, fence.Right{})
		}
		f.UpdateReaders(s)
	}
}
