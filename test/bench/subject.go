package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

const (
	pairName = lab.PairName
	// recoveryTimeout allows for the rewind of a large database.
	recoveryTimeout = 5 * time.Minute
	// pollInterval is the resolution of the time until a pair is armed.
	pollInterval = 25 * time.Millisecond
)

// subject is a witness with one pair.
type subject struct {
	name, programs, profile string
	engine                  string
	gb                      int // 0: a small database with PostgreSQL's default settings
	fleet                   *lab.Lab
}

// sample is the result of one fault.
type sample struct {
	began               time.Time
	downtime, predicted time.Duration
	armed               time.Duration // from the first commit after a planned change until the pair is ready
	tps                 float64
}

func (s sample) String() string {
	return fmt.Sprintf("at %s  downtime %5d ms  armed after %5d ms  predicted for a lost host %5d ms  %.0f tps",
		s.began.Format("15:04:05.000"), s.downtime.Milliseconds(), s.armed.Milliseconds(), s.predicted.Milliseconds(), s.tps)
}

func (s *subject) start(ctx context.Context, o options) (err error) {
	var setup lab.Setup
	if s.gb > 0 {
		setup.Settings = map[string]string{"shared_buffers": "4GB"}
	}
	s.fleet, err = lab.StartLab(ctx, lab.Spec{
		Options: lab.Options{
			Engine: s.engine, Namespaces: true, RunInMemory: true, Programs: s.programs, Log: os.Stderr, Verbose: o.logs != "",
		},
		Setup: setup, Policy: []string{"--profile", s.profile},
	})
	if err != nil {
		return err
	}
	const unitsPer10GB = 73
	s.fleet.Pair.Scale, s.fleet.Pair.Sparse = s.gb*unitsPer10GB/10, s.gb > 0
	return nil
}

func (s *subject) close(logs string) {
	if s.fleet == nil {
		return
	}
	if logs != "" {
		if err := s.fleet.SaveLogs(filepath.Join(logs, s.name), s.fleet.Pair); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	}
	s.fleet.Close()
}

// measureFault injects a fault into a pair that is being written to, and leaves the pair armed.
func (s *subject) measureFault(ctx context.Context, f fault, load int) (one sample, err error) {
	pair := s.fleet.Pair
	primary, mirror, err := pair.Primary()
	if err != nil {
		return one, err
	}
	stopLoad := func() (float64, error) { return 0, nil }
	if load > 0 {
		if stopLoad, err = pair.Load(ctx, load); err != nil {
			return one, err
		}
		stopLoad = sync.OnceValues(stopLoad)
	}
	defer stopLoad() //nolint:errcheck // checked below, unless something else has failed
	clients, err := pair.Run(ctx, primary, pair.PlainWriters())
	if err != nil {
		return one, err
	}
	defer clients.Stop()
	if one.predicted, err = s.warmUp(ctx, load > 0, primary, mirror); err != nil {
		return one, err
	}
	one.began = time.Now()
	resumed, err := s.injectFault(ctx, f, clients, primary, mirror)
	if err != nil {
		return one, err
	}
	if !f.planned { // a rewind beside the load would take most of the run
		_ = clock.Sleep(ctx, time.Second)
		one.downtime = clients.Gap(one.began, time.Now())
		_, _ = stopLoad()
	}
	if err := s.restorePair(ctx); err != nil {
		return one, err
	}
	if f.planned {
		one.armed, one.downtime = time.Since(resumed), clients.Gap(one.began, time.Now())
	}
	one.tps, err = stopLoad()
	return one, errors.Join(err, clients.Check(ctx).Err())
}

// warmUp lets each run begin the same time after a checkpoint, and returns the predicted downtime.
func (s *subject) warmUp(ctx context.Context, loaded bool, hosts ...*lab.Host) (time.Duration, error) {
	if _, err := s.awaitArmed(ctx); err != nil {
		return 0, err
	}
	if s.engine == "postgres" {
		if err := writeCheckpoints(ctx, hosts); err != nil {
			return 0, err
		}
	}
	delay := time.Second + rand.N(500*time.Millisecond) // spreads the faults over the heartbeat interval
	if loaded {
		delay += time.Second + time.Duration(s.gb)*time.Second/2 // large buffers take longer to get dirty
	}
	if err := clock.Sleep(ctx, delay); err != nil {
		return 0, err
	}
	return s.awaitArmed(ctx)
}

func writeCheckpoints(ctx context.Context, hosts []*lab.Host) error {
	for _, h := range hosts {
		session, err := h.Session(ctx)
		if err == nil {
			err = errors.Join(session.Exec(ctx, "checkpoint").Close(), session.Close(ctx))
		}
		if err != nil {
			return fmt.Errorf("write a checkpoint on %s: %w", h.Name, err)
		}
	}
	return nil
}

// injectFault returns the time of the first commit after the fault.
func (s *subject) injectFault(
	ctx context.Context, f fault, clients *lab.Clients, primary, mirror *lab.Host,
) (resumed time.Time, err error) {
	next, from := mirror, time.Now()
	if err := f.inject(ctx, s.fleet.Fleet, primary, mirror); err != nil {
		return resumed, err
	}
	if f.stays {
		next, from = primary, time.Now()
	}
	err = testenv.PollEvery(ctx, pollInterval, recoveryTimeout, func() error {
		resumed, _ = clients.FirstOn(next.Name, from)
		return testenv.Want(!resumed.IsZero(), "%s accepts no writes", next.Name)
	})
	return resumed, err
}

// restorePair powers on a lost host and waits until the pair is armed.
func (s *subject) restorePair(ctx context.Context) error {
	for _, h := range s.fleet.Pair.Hosts {
		if !h.IsOff() {
			continue
		}
		if err := h.Start(); err != nil {
			return err
		}
	}
	_, err := s.awaitArmed(ctx)
	return err
}

// awaitArmed waits until the pair is ready to fail over with its profile's lease, and returns the predicted downtime.
func (s *subject) awaitArmed(ctx context.Context) (predicted time.Duration, err error) {
	conn, err := s.fleet.Nodes[0].Connect() // a TLS handshake for each poll would slow the pair down
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	err = testenv.PollEvery(ctx, pollInterval, recoveryTimeout, func() error {
		response, err := witnessv1.NewAdminServiceClient(conn).GetPair(ctx, &witnessv1.GetPairRequest{Pair: pairName})
		p := response.GetPair()
		predicted = p.GetEstimate().GetOutage().AsDuration()
		return cmp.Or(err, lab.CheckHealth(p),
			testenv.Want(p.GetLongestLease().AsDuration() == p.GetPolicy().GetLease().AsDuration(), "an older lease is running"))
	})
	return predicted, err
}
