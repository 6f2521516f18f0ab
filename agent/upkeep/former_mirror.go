package upkeep

import (
	"context"
	"log/slog"
	"sync"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
)

// formerMirror keeps a mirror stopped after it has left its pair. It receives no changes, but clients that prefer
// a standby would still read from it. It is safe for concurrent use.
type formerMirror struct {
	engine engine.Retirer // nil: the engine's mirrors keep replicating without the agent
	file   state.RetiredFile
	log    *slog.Logger
	wake   chan struct{}
	fileMu sync.Mutex // orders leave's write and the removal; taken before mu

	mu      sync.Mutex
	paired  bool
	primary bool               // the latest observation since leftAt shows a primary
	leftAt  lease.Instant      // earlier observations describe the instance as a member
	leaving *engine.Peer       // set until the first stop has succeeded, which must not depend on the file
	cancel  context.CancelFunc // cancels the stop in progress
}

func newFormerMirror(eng engine.Engine, file state.RetiredFile, log *slog.Logger) *formerMirror {
	f := &formerMirror{file: file, log: log, wake: make(chan struct{}, 1)}
	f.engine, _ = eng.(engine.Retirer)
	return f
}

// leave records that the instance has left a pair. It must come before the epoch file is removed, or a crash in
// between would forget both. A primary is recorded too: it may have been replaced while its host was off.
func (f *formerMirror) leave(ctx context.Context, self, instance string, pair lease.File, now lease.Instant) {
	if f.engine == nil || pair.Epoch == 0 { // A pair that never finished forming has not touched the instance.
		return
	}
	f.fileMu.Lock()
	defer f.fileMu.Unlock()
	if err := f.file.Write(pair.Name); err != nil {
		f.log.WarnContext(ctx, "the former mirror will not be stopped if it is started again", "error", err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leftAt = now
	f.primary = false
	if pair.Primary != self {
		f.leaving = &engine.Peer{
			Pair: pair.Pair, Mirror: self + "=" + instance, Host: pair.Peer.Host, Address: pair.Peer.ServiceAddress,
		}
	}
}

// setPaired cancels a stop when the instance joins a pair. The file stays, because that pair may be removed while
// it is still forming.
func (f *formerMirror) setPaired(paired bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.paired = paired
	if paired {
		f.leaving = nil
		if f.cancel != nil {
			f.cancel()
		}
	}
}

// observe is called with every health check. It leaves the file to run, because the loop also renews the leases of
// other instances.
func (f *formerMirror) observe(e lease.Observation) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.engine == nil || f.paired || e.Began <= f.leftAt {
		return
	}
	f.primary = e.Role == lease.RolePrimary
	if f.primary {
		f.leaving = nil
	}
	if f.primary || f.leaving != nil || e.Running {
		select {
		case f.wake <- struct{}{}:
		default:
		}
	}
}

// reviewFile reports whether the instance must be stopped. It removes the file of a primary, which is an ordinary
// database now.
func (f *formerMirror) reviewFile() (mustStop bool) {
	f.fileMu.Lock()
	defer f.fileMu.Unlock()
	f.mu.Lock()
	primary := f.primary
	leaving := f.leaving != nil
	f.mu.Unlock()
	if primary {
		_ = f.file.Remove() // A failure is retried with the next check.
		return false
	}
	return leaving || f.file.Exists()
}

func (f *formerMirror) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.wake:
			if f.reviewFile() {
				f.stop(ctx)
			}
		}
	}
}

// stop makes one attempt. The next health check triggers another if the former mirror is still running.
func (f *formerMirror) stop(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f.mu.Lock()
	paired := f.paired
	leaving := f.leaving
	f.cancel = cancel
	f.mu.Unlock()
	if paired {
		return
	}
	var peer engine.Peer
	if leaving != nil {
		peer = *leaving
	}
	stopped, err := f.engine.Retire(ctx, peer)
	if err != nil {
		if ctx.Err() == nil {
			f.log.ErrorContext(ctx, "could not stop the former mirror; it may return stale data", "error", err)
		}
		return
	}
	if stopped {
		f.log.WarnContext(ctx, "stopped the former mirror, because it receives no changes; its data are kept",
			"do", "add it to a pair; to run it anyway, delete "+f.file.Path)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leaving == leaving {
		f.leaving = nil
	}
}
