package main

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/blockdev"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
)

const (
	// The load is that of writers which pause between their commits, and so leave the machine some idle time.
	writers, thinkTime = 4, 25 * time.Millisecond
	// warmUpDelay precedes the period in which the healthy throughput is measured.
	warmUpDelay, healthyPeriod = 3 * time.Second, 10 * time.Second
	// sickRecoveryTimeout is how long the pair may take to be whole again after the repair.
	sickRecoveryTimeout = 3 * time.Minute
)

// sickSample is the result of one run.
type sickSample struct {
	before, after float64       // commits a second, before the fault and at its end
	recovery      time.Duration // until half of before was back
	pause         time.Duration // the longest without a commit
	disconnected  bool          // a client lost its session, as in a failover or restart
	checked       check.Result
}

// sickFault is something that happens to the primary's host.
type sickFault struct {
	text    string
	prepare func(*lab.Spec)
	pooled  bool // see [lab.Client]
	// apply lasts for length, and returns when the fault began.
	apply func(ctx context.Context, primary *lab.Host, length time.Duration) (began time.Time, err error)
}

func slowDisk(text string, speed blockdev.Speed) sickFault {
	return sickFault{
		text: text, prepare: func(s *lab.Spec) { s.EmulatedDisks = true },
		apply: func(ctx context.Context, h *lab.Host, length time.Duration) (time.Time, error) {
			began := time.Now()
			return began, errors.Join(h.SetDiskSpeed(speed), clock.Sleep(ctx, length), h.SetDiskSpeed(blockdev.Healthy()))
		},
	}
}

// sickMeasure runs one fault in a new lab.
func sickMeasure(ctx context.Context, o sickOptions, label, subject string, f sickFault) (one sickSample, err error) {
	spec := lab.Spec{Packaged: true, Policy: []string{"--leave-sick"}, Options: lab.Options{
		Engine: subject, Namespaces: true, RunInMemory: true, Programs: o.programs,
	}}
	f.prepare(&spec)
	if subject == underPatroni {
		spec.Engine, spec.Unmanaged = postgres, true
	}
	system, err := lab.StartLab(ctx, spec)
	if err != nil {
		return one, err
	}
	ctx, stopServices := context.WithCancel(ctx)
	defer func() {
		if o.logs != "" {
			err = errors.Join(err, system.SaveLogs(filepath.Join(o.logs, label), system.Pair))
		}
		stopServices()
		err = errors.Join(err, system.Finish())
	}()
	if cluster := (lab.Patroni{Lab: system}); spec.Unmanaged {
		if err := cluster.Start(ctx, cluster.StartMember); err != nil {
			return one, err
		}
	}
	return injectFault(ctx, system, f, o.length)
}

func injectFault(ctx context.Context, system *lab.Lab, f sickFault, length time.Duration) (sickSample, error) {
	primary, mirror := system.Pair.Hosts[0], system.Pair.Hosts[1]
	var list []*lab.Client
	for range writers {
		list = append(list, &lab.Client{
			Plain: true, To: []string{primary.Database, mirror.Database}, Name: lab.BothDatabases, Interval: thinkTime,
			Pooled: f.pooled,
		})
	}
	clients, err := system.Pair.Run(ctx, primary, list)
	if err != nil {
		return sickSample{}, err
	}
	defer clients.Stop()
	// The pages of the new databases must not be written back during the fault.
	if err := errors.Join(primary.SyncDisk(), mirror.SyncDisk(), clock.Sleep(ctx, warmUpDelay+healthyPeriod)); err != nil {
		return sickSample{}, err
	}
	healthyUntil := time.Now()
	began, err := f.apply(ctx, primary, length)
	if err != nil {
		return sickSample{}, err
	}
	var times commits
	for _, a := range clients.Answers() {
		times = append(times, a.At.Sub(began))
	}
	var one sickSample
	one.disconnected = slices.ContainsFunc(clients.Losses(), func(l lab.Loss) bool { return l.At.After(began) })
	one.before = times.rate(healthyUntil.Sub(began)-healthyPeriod, healthyUntil.Sub(began))
	one.after, one.pause = times.rate(length-steadyPeriod, length), times.findLongestPause(length)
	if one.before == 0 {
		return one, errors.New("the healthy pair has acknowledged no commit")
	}
	one.recovery = times.findRecovery(one.before/2, length)
	one.checked, err = checkCommits(ctx, system, clients)
	return one, err
}

// checkCommits waits until the pair could fail over again, and judges the run. The checker needs the witness's events,
// so under Patroni the lost commits are only counted.
func checkCommits(ctx context.Context, system *lab.Lab, clients *lab.Clients) (result check.Result, err error) {
	if !system.Spec.Unmanaged {
		if _, err := system.WaitHealthy(ctx, sickRecoveryTimeout); err != nil {
			return result, err
		}
		return clients.Check(ctx), nil
	}
	leader, err := lab.Patroni{Lab: system}.AwaitReady(ctx)
	if err != nil {
		return result, err
	}
	clients.Stop()
	result.Lost, err = clients.Lost(ctx, leader)
	return result, err
}
