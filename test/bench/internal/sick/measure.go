package sick

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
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
	pause         time.Duration // the longest without a commit
	disconnected  bool          // a client lost its session, as in a failover or restart
	checked       check.Result
}

// fault is something that happens to the primary's host.
type fault struct {
	text    string
	prepare func(*fleet.Spec)
	pooled  bool // see [fleet.Client]
	// apply lasts for length, and returns when the fault began.
	apply func(ctx context.Context, primary *fleet.Host, length time.Duration) (began time.Time, err error)
}

func slowDisk(text string, speed blockdev.Speed) fault {
	return fault{
		text: text, prepare: func(s *fleet.Spec) { s.EmulatedDisks = true },
		apply: func(ctx context.Context, h *fleet.Host, length time.Duration) (time.Time, error) {
			began := time.Now()
			return began, errors.Join(h.SetDiskSpeed(speed), clock.Sleep(ctx, length), h.SetDiskSpeed(blockdev.Healthy()))
		},
	}
}

// measure runs one fault in a new lab.
func measure(ctx context.Context, o options, label, subject string, f fault) (one sample, err error) {
	spec := fleet.Spec{Packaged: true, Policy: []string{"--leave-sick"}, Options: fleet.Options{
		Engine: subject, Namespaces: true, RunInMemory: true, Programs: o.programs,
	}}
	f.prepare(&spec)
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
	return injectFault(ctx, lab, f, o.length)
}

func injectFault(ctx context.Context, lab *fleet.Lab, f fault, length time.Duration) (sample, error) {
	primary, mirror := lab.Pair.Hosts[0], lab.Pair.Hosts[1]
	var list []*fleet.Client
	for range writers {
		list = append(list, &fleet.Client{
			Plain: true, To: []string{primary.Database, mirror.Database}, Name: fleet.BothDatabases, Interval: thinkTime,
			Pooled: f.pooled,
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
	healthyUntil := time.Now()
	began, err := f.apply(ctx, primary, length)
	if err != nil {
		return sample{}, err
	}
	var times commits
	for _, a := range clients.Answers() {
		times = append(times, a.At.Sub(began))
	}
	var one sample
	one.disconnected = slices.ContainsFunc(clients.Losses(), func(l fleet.Loss) bool { return l.At.After(began) })
	one.before = times.rate(healthyUntil.Sub(began)-healthyPeriod, healthyUntil.Sub(began))
	one.after, one.pause = times.rate(length-steadyPeriod, length), times.findLongestPause(length)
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
