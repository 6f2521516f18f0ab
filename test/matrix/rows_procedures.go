package main

import (
	"context"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// procedureRows returns requested operations and faults during them.
func procedureRows() []row {
	return append(switchoverRows(), leaderRows()...)
}

func switchoverRows() []row {
	return []row{
		{
			flag: "switchover", name: "switchover", limit: switchLimit, busy: switchBusy, inject: runSwitchover,
			decision: takesOver("roles swap"),
		},
		{
			flag: "switchover-load", name: "switchover under pgbench load (8 sessions)", limit: switchLimit, load: 8,
			decision: takesOver("roles swap"), inject: runSwitchover,
		},
		{
			flag: "switchover-target", name: "switchover; target powered off before its promotion",
			limit: targetLimit,
			decision: decision{
				text: "aborted; the primary keeps its role, exposed", epoch: sameHost,
				right: sole, servesWithin: 20 * time.Second,
			},
			inject: func(ctx context.Context, r *run) error {
				return killTarget(ctx, r, witnessv1.ProcedureStep_PROCEDURE_STEP_RELEASE)
			},
		},
		{
			flag: "switchover-target-late", name: "switchover; target powered off during its promotion",
			decision: decision{
				text:  "aborted, or failed back if the target was already promoted",
				epoch: either, right: anyRight, servesWithin: 20 * time.Second,
			},
			inject: func(ctx context.Context, r *run) error {
				return killTarget(ctx, r, witnessv1.ProcedureStep_PROCEDURE_STEP_PROMOTE)
			},
		},
		{
			flag: "rolling", name: "rolling restart of all nodes, then both agents", limit: unnoticed,
			decision: staysArmed("no impact"), inject: rollingRestart,
		},
	}
}

// targetLimit is one lease and a second.
const targetLimit = 4 * time.Second

// electionLimit covers a switchover's downtime and the election of the leader that resumes it.
const electionLimit = 2500 * time.Millisecond

// leaderRows kill the leader in the middle of each procedure.
func leaderRows() []row {
	goesOn := takesOver("the new leader completes it")
	ask := func(step witnessv1.ProcedureStep, verb string) func(context.Context, *run) error {
		return func(ctx context.Context, r *run) error {
			return leaderKilledAt(ctx, r, step, func() error { return r.runCommand(ctx, verb) })
		}
	}
	const (
		release = witnessv1.ProcedureStep_PROCEDURE_STEP_RELEASE
		anyStep = witnessv1.ProcedureStep_PROCEDURE_STEP_UNSPECIFIED
		promote = witnessv1.ProcedureStep_PROCEDURE_STEP_PROMOTE
	)
	return []row{
		{
			flag: "switchover-leader", name: "switchover; leader killed while the primary hands over", limit: electionLimit,
			decision: goesOn, inject: ask(release, "switchover"),
		},
		{
			flag: "switchover-leader-late", name: "switchover; leader killed while the mirror is promoted",
			limit: electionLimit, decision: goesOn, inject: ask(promote, "switchover"),
		},
		{
			flag: "failover-leader", name: "primary's host powered off; leader killed while the mirror is promoted",
			limit: bothLimit, decision: goesOn,
			inject: func(ctx context.Context, r *run) error {
				err := leaderKilledAt(ctx, r, promote, func() error {
					r.primary.Kill()
					return nil
				})
				if err != nil {
					return err
				}
				return r.primary.Start()
			},
		},
		{
			flag: "forced-leader", name: "forced failover of a healthy pair; leader killed while the primary hands over",
			limit: electionLimit, decision: goesOn, inject: ask(release, "failover"),
		},
		{
			flag: "forced-leader-late", name: "forced failover of a healthy pair; leader killed while the mirror is promoted",
			limit: electionLimit, decision: goesOn, inject: ask(promote, "failover"),
		},
		{
			flag: "forced-host-leader", limit: bothLimit, decision: goesOn,
			name: "primary's host powered off, forced failover; leader killed while the leases expire",
			inject: func(ctx context.Context, r *run) error {
				err := leaderKilledAt(ctx, r, anyStep, func() error {
					r.primary.Kill()
					return r.runCommand(ctx, "failover")
				})
				if err != nil {
					return err
				}
				return r.primary.Start()
			},
		},
	}
}

// runCommand starts an operation on the pair and waits for it, regardless of its outcome.
func (r *run) runCommand(ctx context.Context, verb string) error {
	args := []string{"pair", verb, r.pair.Name, "--reason", "measurement"}
	if verb == "failover" {
		args = append(args, "--force", "--epoch", fmt.Sprint(r.before.GetEpoch()), "--accept-loss", "--host-off",
			r.primary.Name)
	}
	out, err := r.fleet.Ctl(ctx, args...)
	if r.output = out; err != nil {
		r.addNote("%s: %v: %s", verb, err, lastLine(out))
	}
	return ctx.Err()
}

func runSwitchover(ctx context.Context, r *run) error { return r.runCommand(ctx, "switchover") }

// killTarget requests a switchover and powers off the target for 15 s, starting in the given step.
func killTarget(ctx context.Context, r *run, step witnessv1.ProcedureStep) error {
	beforePromotion := step == witnessv1.ProcedureStep_PROCEDURE_STEP_RELEASE
	if beforePromotion {
		// A switchover can finish between two polls. A frozen target cannot confirm the primary's last commits, which
		// holds the procedure in this step. Its last report is still fresh, so the request is accepted.
		r.mirror.Freeze()
	}
	asked := make(chan error, 1)
	go func() { asked <- r.runCommand(ctx, "switchover") }()
	if !r.waitForStep(ctx, step) && beforePromotion {
		r.addFailure("the switchover did not reach step %v", step)
	}
	r.mirror.Kill()
	if err := clock.Sleep(ctx, 15*time.Second); err != nil {
		return err
	}
	err := r.mirror.Start()
	r.markRepaired()
	if err != nil {
		return err
	}
	return <-asked
}

// leaderKilledAt starts an operation and kills the leader in the given step. The node restarts after 10 s.
func leaderKilledAt(ctx context.Context, r *run, step witnessv1.ProcedureStep, begin func() error) error {
	begun := make(chan error, 1)
	go func() { begun <- begin() }()
	r.waitForStep(ctx, step)
	r.leader.Kill()
	if err := clock.Sleep(ctx, 10*time.Second); err != nil {
		return err
	}
	err := r.leader.Start()
	r.markRepaired()
	if err != nil {
		return err
	}
	return <-begun
}

// waitForStep polls until the next procedure is in the given step (unspecified: any step), and reports whether it saw
// that step. A short step can be missed, so a row must either hold the procedure there or accept a later fault.
func (r *run) waitForStep(ctx context.Context, step witnessv1.ProcedureStep) bool {
	conn, err := r.leader.Connect() // a TLS handshake for each poll could take longer than the step
	if err != nil {
		r.addFailure("connect to %s: %v", r.leader.ID, err)
		return false
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	admin := witnessv1.NewAdminServiceClient(conn)
	for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
		response, err := admin.GetPair(ctx, &witnessv1.GetPairRequest{Pair: r.pair.Name})
		if err != nil {
			continue
		}
		p := response.GetPair()
		switch now := p.GetProcedure(); {
		case now != nil && (now.GetStep() == step || step == witnessv1.ProcedureStep_PROCEDURE_STEP_UNSPECIFIED):
			return true
		case p.GetLast().GetProcedure().GetId() != r.before.GetLast().GetProcedure().GetId():
			r.addNote("the procedure was over before step %v was seen", step)
			return false
		}
	}
	r.addNote("step %v was not seen", step)
	return false
}

// rollingRestart restarts all nodes and agents, as an upgrade does.
func rollingRestart(ctx context.Context, r *run) error {
	const settle = 3 * time.Second
	for _, n := range r.fleet.Nodes {
		n.Stop()
		if err := n.Start(); err != nil {
			return err
		}
		if err := clock.Sleep(ctx, settle); err != nil {
			return err
		}
	}
	for _, h := range []*fleet.Host{r.mirror, r.primary} {
		h.RestartAgent()
		if err := clock.Sleep(ctx, settle); err != nil {
			return err
		}
	}
	return nil
}
