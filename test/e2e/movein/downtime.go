package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

// product is a failover manager under test.
type product struct {
	unit       string
	switchover string // a command that makes $to the primary instead of $from
	awaitReady func(context.Context) error
}

func (l *moveLab) patroni() product {
	return product{"patroni", "patronictl switchover --leader $from --candidate $to --force", l.awaitPatroni}
}

func (l *moveLab) witnessd() product {
	return product{"witness-agent", "witnessctl pair switchover " + pairName, l.awaitArmed}
}

type fault string

const (
	crash      fault = "PostgreSQL crashes"
	lostHost   fault = "the primary's host is lost"
	switchover fault = "switchover"
)

var faults = []fault{crash, lostHost, switchover}

// compareDowntime prints the table of write downtimes.
func (l *moveLab) compareDowntime(ctx context.Context, runs int) error {
	w, err := l.startWriter(ctx)
	if err != nil {
		return err
	}
	defer w.Stop()
	theirs, primary, err := l.measureFaults(ctx, l.patroni(), w, runs)
	if err == nil && primary != l.hosts[0] { // The manual begins with db1 as the leader.
		_, _, err = l.injectFault(ctx, l.patroni(), w, switchover, primary)
	}
	if err != nil {
		return err
	}
	began := time.Now()
	if err := l.retirePatroni(ctx); err != nil {
		return err
	}
	moveIn := w.Gap(began, time.Now())
	ours, _, err := l.measureFaults(ctx, l.witnessd(), w, runs)
	if err != nil {
		return err
	}
	version, err := l.output(ctx, "patroni --version | cut -d' ' -f2")
	if err := errors.Join(err, w.Check(ctx).Err()); err != nil {
		return err
	}
	fmt.Printf("| write downtime | witnessd | Patroni %s, tuned |\n|---|---|---|\n", strings.TrimSpace(version))
	for _, f := range faults {
		fmt.Printf("| %s | %s | %s |\n", f, formatSpread(ours[f]), formatSpread(theirs[f]))
	}
	fmt.Printf("\nMedian and range of %d runs. Neither lost an acknowledged commit. "+
		"Moving in paused commits for %.2f s.\n", runs, moveIn.Seconds())
	return nil
}

// measureFaults returns each fault's downtimes in seconds, and the last primary. The first must be db1.
func (l *moveLab) measureFaults(
	ctx context.Context, p product, w *lab.Clients, runs int,
) (map[fault][]float64, *lab.Host, error) {
	results, primary := map[fault][]float64{}, l.hosts[0]
	for _, f := range slices.Repeat(faults, runs) {
		// Both products work in cycles of up to a second, and the fault must not always hit the same phase.
		if err := clock.Sleep(ctx, time.Second+rand.N(time.Second)); err != nil {
			return nil, nil, err
		}
		downtime, next, err := l.injectFault(ctx, p, w, f, primary)
		if err != nil {
			return nil, nil, fmt.Errorf("%s, %s: %w", p.unit, f, err)
		}
		fmt.Fprintf(os.Stderr, "%s, %s: %.2f s, from %s to %s\n", p.unit, f, downtime.Seconds(), primary.Name, next.Name)
		results[f], primary = append(results[f], downtime.Seconds()), next
	}
	return results, primary, nil
}

// injectFault returns the write downtime and the next primary, once the product is ready for another fault.
func (l *moveLab) injectFault(
	ctx context.Context, p product, w *lab.Clients, f fault, primary *lab.Host,
) (downtime time.Duration, next *lab.Host, err error) {
	next = l.hosts[1-slices.Index(l.hosts, primary)]
	began := time.Now()
	switch f {
	case crash:
		err = primary.KillDatabase()
	case lostHost:
		// The host stays off the network: an answer from its kernel would spare others their timeouts.
		err = primary.Machine().PowerOff()
	case switchover:
		err = l.run(ctx, fmt.Sprintf("from=%s to=%s; %s", primary.Name, next.Name, p.switchover))
	}
	if err != nil {
		return 0, nil, err
	}
	// A backend may commit for a moment after its postmaster's death.
	commit, err := awaitCommit(ctx, w, time.Now().Add(time.Second))
	if err != nil {
		return 0, nil, err
	}
	if commit.Host == primary.Name {
		if f != crash {
			return 0, nil, fmt.Errorf("%s is still the primary", primary.Name)
		}
		next = primary // It was restarted in place.
	}
	if f == lostHost {
		if err := errors.Join(primary.Machine().PowerOn(), os.RemoveAll(primary.Path(lab.RunDir)),
			l.systemctl(ctx, "enable --now "+p.unit, primary)); err != nil {
			return 0, nil, err
		}
	}
	if err := testenv.Poll(ctx, stepTimeout, func() error { return checkSynchronous(ctx, next) }); err != nil {
		return 0, nil, err
	}
	if p.unit == "patroni" { // The witness has no event for this promotion, which must follow those that it has.
		_, err = w.ReadEvents(ctx)
		w.Record(func(h *check.History) { h.Primaries = append(h.Primaries, next.Name) })
	}
	return w.Gap(began, commit.At), next, errors.Join(err, p.awaitReady(ctx))
}

// formatSpread returns the median and the range.
func formatSpread(seconds []float64) string {
	s, n := slices.Sorted(slices.Values(seconds)), len(seconds)
	return fmt.Sprintf("%.2f s (%.2f to %.2f)", (s[(n-1)/2]+s[n/2])/2, s[0], s[n-1])
}
