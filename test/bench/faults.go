package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/lab"
)

// fault is an event whose write downtime is measured. A host that it powers off is started once writes have resumed.
type fault struct {
	name      string
	inject    func(ctx context.Context, f *lab.Fleet, primary, mirror *lab.Host) error
	stays     bool // the primary keeps its role
	planned   bool // the pair is armed again without a repair
	predicted bool // pair show estimates this downtime
}

func allFaults() []fault {
	return []fault{
		{name: "crash", inject: killDatabase},
		{name: "switchover", inject: switchOver, planned: true},
		{name: "host", inject: killHost, predicted: true},
		{name: "target", inject: killTarget, stays: true},
		{name: "target-stop", inject: killTargetAtStop, stays: true},
		{name: "target-late", inject: killTargetAtPromotion, stays: true},
	}
}

func faultNames() string {
	var names []string
	for _, f := range allFaults() {
		names = append(names, f.name)
	}
	return strings.Join(names, ", ")
}

func killDatabase(_ context.Context, _ *lab.Fleet, primary, _ *lab.Host) error {
	return primary.KillDatabase()
}

func killHost(_ context.Context, _ *lab.Fleet, primary, _ *lab.Host) error {
	primary.Kill()
	return nil
}

func switchOver(ctx context.Context, f *lab.Fleet, _, _ *lab.Host) error {
	return f.Command(ctx, "pair", "switchover", pairName, "--reason", "measurement")
}

// killTarget requests a switchover to a host that has just been lost. Its last report is still fresh, so the witness
// accepts the request.
func killTarget(ctx context.Context, f *lab.Fleet, primary, mirror *lab.Host) error {
	mirror.Kill()
	return expectAbort(ctx, f, primary, mirror)
}

// killTargetAtStop loses the target when the primary terminates its sessions.
func killTargetAtStop(ctx context.Context, f *lab.Fleet, primary, mirror *lab.Host) error {
	session, err := primary.Session(ctx)
	if err != nil {
		return err
	}
	defer session.Conn().Close()
	return killTargetAfter(ctx, f, primary, mirror, func(ctx context.Context) { _ = session.WaitForNotification(ctx) })
}

// killTargetAtPromotion loses the target after the witness has made it the primary.
func killTargetAtPromotion(ctx context.Context, f *lab.Fleet, primary, mirror *lab.Host) error {
	began := time.Now()
	return killTargetAfter(ctx, f, primary, mirror, func(ctx context.Context) {
		for found := false; !found && clock.Sleep(ctx, time.Millisecond) == nil; {
			_, found = mirror.LogTime(began, "this host is primary")
		}
	})
}

// killTargetAfter requests a switchover, and powers off the target when wait returns.
func killTargetAfter(
	ctx context.Context, f *lab.Fleet, primary, mirror *lab.Host, wait func(context.Context),
) error {
	ctx, cancel := context.WithCancel(ctx)
	result := make(chan error, 1)
	go func() {
		defer cancel()
		result <- expectAbort(ctx, f, primary, mirror)
	}()
	wait(ctx)
	mirror.Freeze() // powering off takes longer than the step
	mirror.Kill()
	return <-result
}

// expectAbort requests a switchover that must begin and then fail.
func expectAbort(ctx context.Context, f *lab.Fleet, primary, mirror *lab.Host) error {
	before, err := f.Get(ctx, pairName)
	if err != nil {
		return err
	}
	failure := switchOver(ctx, f, primary, mirror)
	if failure == nil {
		return fmt.Errorf("the switchover finished before %s was lost", mirror.Name)
	}
	after, err := f.Get(ctx, pairName)
	if err == nil && after.GetLast().GetProcedure().GetId() == before.GetLast().GetProcedure().GetId() {
		return fmt.Errorf("the switchover did not begin: %w", failure)
	}
	return err
}
