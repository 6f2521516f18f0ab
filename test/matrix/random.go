package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
)

// randomRow is the name of the random faults in the results.
const randomRow = "random"

// chosen is one fault of a random run.
type chosen struct {
	row   row
	start time.Duration // after the beginning of the run
	lasts time.Duration
}

func (c chosen) String() string {
	return fmt.Sprintf("%s (from %.1f s for %.1f s)", c.row.flag, c.start.Seconds(), c.lasts.Seconds())
}

// randomFaults injects a sequence of faults into one fleet, up to three at once.
func (m *matrix) randomFaults(ctx context.Context, first int) error {
	seed := m.options.seed
	// The pair is the same, whatever was measured before.
	m.close()
	list := scheduleFaults(seed, m.options.random, fitForRandom(m.options.engine, lab{}))
	m.printf("random faults: seed %d", seed)
	for n, faults := range list {
		m.printf("  %3d  %s", n+1, describeFaults(faults))
	}
	for n, faults := range list {
		if n < first {
			continue
		}
		if err := m.randomOne(ctx, seed, n, faults); err != nil {
			return fmt.Errorf("random fault %d of seed %d (%s): %w", n+1, seed, describeFaults(faults), err)
		}
	}
	return nil
}

// fitForRandom returns the rows for this lab whose fault clears by itself or can be repaired at any time.
func fitForRandom(engine string, l lab) []row {
	return slices.DeleteFunc(allRows(engine), func(r row) bool {
		return r.fault == nil || r.touches == nil || r.lab != l || r.unfit != ""
	})
}

// scheduleFaults draws the faults. The same seed gives the same list for the same table.
func scheduleFaults(seed uint64, n int, from []row) [][]chosen {
	random := rand.New(rand.NewPCG(seed, 0))
	list := make([][]chosen, n)
	for i := range list {
		list[i] = drawFaults(random, from)
	}
	return list
}

// Seven of ten draws have a single fault.
func drawFaults(random *rand.Rand, from []row) []chosen {
	many := 1
	switch d := random.IntN(10); {
	case d >= 9:
		many = 3
	case d >= 7:
		many = 2
	}
	var faults []chosen
	var busy []component
	for range many {
		free := slices.DeleteFunc(slices.Clone(from), func(r row) bool {
			return slices.ContainsFunc(r.touches, func(p component) bool { return slices.Contains(busy, p) })
		})
		if len(free) == 0 {
			break
		}
		c := chosen{row: free[random.IntN(len(free))]}
		busy = append(busy, c.row.touches...)
		c.lasts = time.Duration(float64(min(c.row.lasts, 15*time.Second)) * (0.1 + 0.9*random.Float64()))
		if len(faults) > 0 {
			c.start = time.Duration(random.Int64N(int64(5 * time.Second)))
		}
		faults = append(faults, c)
	}
	return faults
}

func describeFaults(faults []chosen) string {
	var parts []string
	for _, c := range faults {
		parts = append(parts, c.String())
	}
	return strings.Join(parts, " and ")
}

// randomOne performs one run with one fault or several.
func (m *matrix) randomOne(ctx context.Context, seed uint64, n int, faults []chosen) error {
	if err := m.ensureFleet(ctx, lab{}, m.options.profile); err != nil {
		return err
	}
	r, err := m.beginRun(ctx, row{})
	if err != nil {
		return err
	}
	res, err := m.measureOne(ctx, r, row{decision: randomDecision(faults)}, atTimes(faults))
	if err != nil {
		return err
	}
	res.Row, res.Faults, res.Seed = randomRow, describeFaults(faults), seed
	if limit := recoveryLimit(faults); limit > 0 && res.Outage > limit.Milliseconds() {
		res.Broken = append(res.Broken, fmt.Sprintf("write downtime of %d ms exceeds %v", res.Outage, limit))
	}
	return m.recordResult(res, fmt.Sprintf("random %3d/%d", n+1, m.options.random))
}

// randomDecision requires only that a single harmless fault causes no failover. Other faults may end before a
// decision, and overlapping faults have no documented outcome.
func randomDecision(faults []chosen) decision {
	d := decision{epoch: either, right: anyRight, service: anyService}
	if len(faults) == 1 && faults[0].row.decision.epoch == stays {
		d.epoch = stays
	}
	return d
}

// recoveryLimit returns the downtime limit of a single fault. It is generous because one run is not a median, and
// a fault that ends just before the decision adds its own duration.
func recoveryLimit(faults []chosen) time.Duration {
	if len(faults) != 1 || faults[0].row.limit == 0 {
		return 0
	}
	return 2*faults[0].row.limit + 2*time.Second
}

// atTimes injects and repairs each fault on its own schedule.
func atTimes(faults []chosen) func(context.Context, *run) error {
	return func(ctx context.Context, r *run) error {
		var all sync.WaitGroup
		errs := make([]error, len(faults))
		for i, c := range faults {
			all.Go(func() {
				if errs[i] = clock.Sleep(ctx, c.start); errs[i] == nil {
					errs[i] = injectFor(c.row.fault, c.lasts)(ctx, r)
				}
			})
		}
		all.Wait()
		return errors.Join(errs...)
	}
}
