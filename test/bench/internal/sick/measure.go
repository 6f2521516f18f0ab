package sick

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
	"github.com/witnessd/witnessd/test/internal/blockdev"
	"github.com/witnessd/witnessd/test/internal/check"
	"github.com/witnessd/witnessd/test/internal/patroni"
)

const (
	// The load is that of writers which pause between their commits, and so leave the machine some idle time.
	writers, thinkTime = 4, 25 * time.Millisecond
	// warmUpDelay precedes the period in which the healthy throughput is measured.
	warmUpDelay, healthyPeriod = 3 * time.Second, 10 * time.Second
	// recoveryTimeout is how long the pair may take to be whole again after the repair.
	recoveryTimeout = 3 * time.Minute
)

// sample is the result of one run.
type sample struct {
	before, after float64       // commits a second, before the fault and at its end
	recovery      time.Duration // until half of before was back
	checked       check.Result
}

// measure runs one fault in a new lab.
func measure(ctx context.Context, o options, label, subject string, fault blockdev.Speed) (one sample, err error) {
	spec := fleet.Spec{Packaged: true, Policy: []string{"--leave-sick"}, Options: fleet.Options{
		Engine: subject, Namespaces: true, RunInMemory: true, EmulatedDisks: true, Programs: o.programs,
	}}
	if subject == underPatroni {
		spec.Engine, spec.Unmanaged = postgres, true
	}
	lab, err := fleet.StartLab(ctx, spec)
	if err != nil {
		return one, err
	}
	ctx, stopServices := context.WithCancel(ctx)
	defer func() {
		if o.logs != "" {
			err = errors.Join(err, lab.SaveLogs(filepath.Join(o.logs, label), lab.Pair))
		}
		stopServices()
		err = errors.Join(err, lab.Finish())
	}()
	if cluster := (patroni.Cluster{Lab: lab}); spec.Unmanaged {
		if err := cluster.Start(ctx, cluster.StartMember); err != nil {
			return one, err
		}
	}
	return injectFault(ctx, lab, fault, o.length)
}

func injectFault(ctx context.Context, lab *fleet.Lab, fault blockdev.Speed, length time.Duration) (sample, error) {
	primary, mirror := lab.Pair.Hosts[0], lab.Pair.Hosts[1]
	var list []*fleet.Client
	for range writers {
		list = append(list, &fleet.Client{
			Plain: true, To: []string{primary.Database, mirror.Database}, Name: fleet.BothDatabases, Interval: thinkTime,
		})
	}
	clients, err := lab.Pair.Run(ctx, primary, list)
	if err != nil {
		return sample{}, err
	}
	defer clients.Stop()
	// The pages of the new databases must not be written back during the fault.
	if err := errors.Join(primary.SyncDisk(), mirror.SyncDisk(), clock.Sleep(ctx, warmUpDelay+healthyPeriod)); err != nil {
		return sample{}, err
	}
	began := time.Now()
	err = errors.Join(primary.SetDiskSpeed(fault), clock.Sleep(ctx, length), primary.SetDiskSpeed(blockdev.Healthy()))
	if err != nil {
		return sample{}, err
	}
	var times commits
	for _, a := range clients.Answers() {
		times = append(times, a.At.Sub(began))
	}
	one := sample{before: times.rate(-healthyPeriod, 0), after: times.rate(length-steadyPeriod, length)}
	if one.before == 0 {
		return one, errors.New("the healthy pair has acknowledged no commit")
	}
	one.recovery = times.findRecovery(one.before/2, length)
	one.checked, err = checkCommits(ctx, lab, clients)
	return one, err
}

// checkCommits waits until the pair could fail over again, and judges the run. The checker needs the witness's events,
// so under Patroni the lost commits are only counted.
func checkCommits(ctx context.Context, lab *fleet.Lab, clients *fleet.Clients) (result check.Result, err error) {
	if !lab.Spec.Unmanaged {
		if _, err := lab.WaitHealthy(ctx, recoveryTimeout); err != nil {
			return result, err
		}
		return clients.Check(ctx), nil
	}
	leader, err := patroni.Cluster{Lab: lab}.AwaitReady(ctx)
	if err != nil {
		return result, err
	}
	clients.Stop()
	result.Lost, err = clients.Lost(ctx, leader)
	return result, err
}
