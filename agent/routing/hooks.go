package routing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"

	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// hookNotifier runs one instance's hooks when its role changes. The loop owns it. A nil file argument means that the
// instance is in no pair.
type hookNotifier struct {
	runner                 *hook.Runner
	log                    *slog.Logger
	host, instance, engine string

	notified    hook.State // the state last announced to hooks
	fenceReason string     // why the instance was last fenced

	oldRole string      // before the latest Primary event; empty if an earlier agent process emitted that
	routed  bool        // the instance is the primary, and all its primary hooks have succeeded
	failure hook.Result // the latest failure of one that has not

	// unroutedPath names a file that exists unless routed is set, so that the next agent process finishes the hooks.
	// It is written long before a promotion, which therefore cannot outrun it. Empty if the host has no hooks.
	unroutedPath string
	hasUnrouted  bool
}

func newHookNotifier(o Options) hookNotifier {
	h := hookNotifier{
		runner: o.Hooks, log: o.Log, host: o.Host, instance: o.Config.Name, engine: o.Config.Engine,
		unroutedPath: o.UnroutedPath,
	}
	if h.unroutedPath != "" {
		_, err := os.Stat(h.unroutedPath)
		h.hasUnrouted = !errors.Is(err, fs.ErrNotExist)
	}
	return h
}

// restoreState infers from the state files which role the previous agent process last announced to hooks.
func (h *hookNotifier) restoreState(file lease.File, mark lease.Mark, now lease.Instant) {
	serving := mark.Epoch == file.Epoch && (mark.Endless || mark.Until > now)
	h.notified = hook.Begin(uint64(file.Epoch), file.Primary == h.host, serving)
	if h.notified.Role == hook.RoleMirror && file.Hosts != nil && file.Mirror != h.host {
		h.notified.Role = hook.RoleReplica
	}
	h.routed = h.notified.Role == hook.RolePrimary && !h.hasUnrouted
}

// notifyChanges starts the hooks for each role change. It does not wait for them.
func (h *hookNotifier) notifyChanges(file *lease.File, st lease.Status) {
	if file == nil {
		h.notified = hook.State{}
		h.routed = false
		return
	}
	next, changes := hook.Changes(h.notified, hook.Seen{
		Epoch: uint64(st.Epoch), Primary: file.Primary == h.host, Serving: st.Serving,
		Following: st.Following, Replica: st.Replica,
	})
	h.notified = next
	for _, c := range changes {
		reason := fmt.Sprintf("epoch %d", st.Epoch)
		if c.Name == hook.Fenced {
			reason = h.fenceReason
		}
		h.oldRole = c.OldRole
		h.routed = false
		h.failure = hook.Result{}
		h.runner.Run(h.hookEvent(file, c, reason))
	}
}

// retryPrimaryHooks retries the primary hooks that have not succeeded, for as long as the instance accepts writes. A
// primary whose mirror is replaced gets no new event, so its retries continue in the new epoch.
func (h *hookNotifier) retryPrimaryHooks(ctx context.Context, file *lease.File, st lease.Status) {
	switch {
	case h.routed:
	case st.Serving && !st.HandingOver:
		change := hook.Change{Name: hook.Primary, Role: hook.RolePrimary, OldRole: cmp.Or(h.oldRole, hook.RoleNone)}
		h.failure, h.routed = h.runner.Retry(h.hookEvent(file, change, fmt.Sprintf("epoch %d", st.Epoch)))
	default:
		h.runner.StopRetry(h.instance)
	}
	h.saveUnrouted(ctx)
}

// saveUnrouted creates or removes the file at unroutedPath when routed has changed.
func (h *hookNotifier) saveUnrouted(ctx context.Context) {
	if h.unroutedPath == "" || h.hasUnrouted != h.routed {
		return
	}
	h.hasUnrouted = !h.routed
	var err error
	if h.routed {
		err = filesys.Remove(h.unroutedPath)
	} else {
		err = filesys.Replace(h.unroutedPath, nil, false)
	}
	if err != nil {
		h.log.WarnContext(ctx, "could not record the state of the primary hooks; a restarted agent may skip or repeat them",
			"error", err)
	}
}

func (h *hookNotifier) hookEvent(file *lease.File, c hook.Change, reason string) hook.Event {
	return hook.Event{
		Change: c, Pair: file.Name, PairID: file.Pair, Host: h.host, Instance: h.instance, Partner: file.Peer.Host,
		Engine: h.engine, Epoch: uint64(file.Epoch), Reason: reason,
	}
}

// beforeRelease returns a function that runs the releasing hooks and waits for them. The loop calls
// beforeRelease; the operation's goroutine calls the result.
func (h *hookNotifier) beforeRelease(file *lease.File) func(ctx context.Context) {
	event := h.hookEvent(file, hook.Change{Name: hook.Releasing, Role: hook.RolePrimary, OldRole: hook.RolePrimary},
		"planned switchover")
	return func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, releasingHookTimeout)
		defer cancel()
		h.runner.Await(ctx, event)
	}
}
