package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// Rule R31: a machine that was reverted to a snapshot with memory wakes up with rights that may have ended long ago.
// Nothing in the agent's memory can be trusted then, so it fences, discards what a boot would have discarded, and
// exits. Its next process is a new incarnation (rule R17), which opens nothing before it is answered (rule R10).

// ErrReverted means that the machine has gone back in time. The agent has fenced its databases and must be started
// again.
var ErrReverted = errors.New("this machine was reverted to a snapshot, or cloned while it ran")

type (
	// vmGenerationChanged is the event for a new VM generation ID.
	vmGenerationChanged struct{}
	// partnerHighest is the event for the highest sequence that a partner has received from this agent process.
	partnerHighest struct {
		partner  string
		sequence uint64
	}
)

// checkSequence returns ErrReverted if a peer has received a heartbeat that is still in this process's future.
func checkSequence(peer string, received, lastSent uint64) error {
	if !timing.ProvesRevert(received, lastSent) {
		return nil
	}
	return fmt.Errorf("%w: %s has received heartbeat %d, but this agent has sent only %d", ErrReverted, peer, received,
		lastSent)
}

// watchVMGeneration posts vmGenerationChanged when the kernel reports a change. It runs until ctx is canceled.
func (a *Agent) watchVMGeneration(ctx context.Context) {
	open := a.opts.KernelLog
	if open == nil && a.opts.Clock != nil {
		return // a simulated host has no kernel
	}
	if open == nil {
		open = proc.OpenVMGeneration
	}
	log, err := open()
	if err == nil {
		context.AfterFunc(ctx, func() { _ = log.Close() })
		err = proc.WaitForVMGeneration(log)
	}
	switch {
	case err == nil:
		a.post(vmGenerationChanged{})
	case ctx.Err() == nil:
		a.log.InfoContext(ctx, "cannot watch the VM generation ID; only the witness or the partner can reveal a revert",
			"error", err)
	}
}

// forgetBoot discards the state that is valid for one boot. The databases must have been fenced.
func (a *Agent) forgetBoot(ctx context.Context, evidence error) {
	a.log.ErrorContext(ctx, "writes are stopped; the agent exits, and its next start asks first, as after a boot",
		"why", evidence)
	err := a.store.RenewIncarnation()
	for _, i := range a.instances {
		err = errors.Join(err, i.mark.Clear(), i.mark.NoteAnswered(false))
	}
	if server := a.cluster.Load(); server != nil {
		server.DiscardVote(evidence)
	}
	if err != nil {
		a.log.ErrorContext(ctx, "could not discard the state from before the revert; reboot this machine", "error", err)
	}
}
