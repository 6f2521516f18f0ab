package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	// readyFor is how long a pair must have reported ready before it loses a host.
	readyFor     = 5 * time.Second
	pollInterval = 200 * time.Millisecond
	// cutOffDelay is how long a dying primary still reaches clients but no longer its mirror. A commit that does not
	// wait for the mirror is then certain to be lost.
	cutOffDelay = 150 * time.Millisecond

	// The remaining durations are multiplied by the slack.

	// readyTimeout is how long a pair may take to become ready, and namedTimeout how long while it blames a fault.
	readyTimeout = 20 * time.Second
	namedTimeout = 3 * time.Second
	// outageMargin is added to the time that the pair has stated.
	outageMargin = 1500 * time.Millisecond
	// maxWritePause is how long a healthy primary may acknowledge nothing.
	maxWritePause = 4 * time.Second
	queryTimeout  = 8 * time.Second
)

func scale(d time.Duration, slack float64) time.Duration { return time.Duration(float64(d) * slack) }

// pairRun is one trial on its own pair. Its methods collect evidence; those that return a bool report whether the trial
// can go on.
type pairRun struct {
	*pairs
	trial  trial
	pair   *fleet.Pair
	writer *writer
	evidence

	state           *witnessv1.Pair // from the last poll
	primary, mirror *fleet.Host
	// healthySince is when the primary last had a reason to acknowledge nothing. It is zero while it has one.
	healthySince time.Time
	// primaryRun identifies the server process that must keep running.
	primaryRun string
	// damaged is a host whose database cannot be expected to keep running.
	damaged *fleet.Host
}

// poll waits for a moment, reads the pair's state and checks that a healthy primary is still serving.
func (r *pairRun) poll(ctx context.Context) {
	_ = clock.Sleep(ctx, pollInterval)
	callCtx, cancel := context.WithTimeout(ctx, scale(queryTimeout, r.slack))
	defer cancel()
	response, err := r.admin.GetPair(callCtx, &witnessv1.GetPairRequest{Pair: r.pair.Name})
	if err != nil {
		r.err = fmt.Errorf("ask the witness: %w", err)
		return
	}
	r.state = response.GetPair()
	if r.stopped == "" && !r.healthySince.IsZero() && r.primary != r.damaged {
		r.stopped = r.checkPrimary()
	}
	if r.state.GetPrimary() == r.mirror.Name && !r.healthySince.IsZero() {
		r.swapRoles(ctx)
		r.healthySince = time.Now().Add(scale(maxWritePause, r.slack))
	}
}

// checkPrimary returns how the primary has stopped serving, or the empty string.
func (r *pairRun) checkPrimary() string {
	if r.state.GetPrimary() != r.primary.Name {
		return "the pair failed over"
	}
	for _, h := range r.state.GetHosts() {
		run := h.GetReport().GetEngine().GetRun()
		if h.GetHost() == r.primary.Name && run != "" && r.state.GetFailoverReady() {
			if r.primaryRun != "" && run != r.primaryRun {
				return "its server was restarted"
			}
			r.primaryRun = run
		}
	}
	last, err := r.writer.lastCommit()
	pause := min(time.Since(last), time.Since(r.healthySince))
	if !last.IsZero() && pause > scale(maxWritePause, r.slack) {
		return fmt.Sprintf("no commit for %v (the client's last error: %v)", pause.Round(time.Second), err)
	}
	return ""
}

func (r *pairRun) swapRoles(ctx context.Context) {
	r.primary, r.mirror, r.primaryRun = r.mirror, r.primary, ""
	r.writer.writeTo(ctx, r.db.hostEndpoint(r.primary))
}

// recordStatus records the pair's reported status.
func (r *pairRun) recordStatus() {
	blockers, warnings := []string{r.state.GetFailoverBlocked().GetDetail()}, []string{}
	for _, h := range r.state.GetHosts() {
		report := h.GetReport()
		blockers = append(blockers, report.GetComplaint(), report.GetEngine().GetNotPromotable())
		for _, w := range report.GetEngine().GetWarnings() {
			text := strings.TrimSuffix(w.GetCode()+": "+w.GetText()+"; "+w.GetRemedy(), "; ")
			if w.GetNotReady() {
				blockers = append(blockers, text)
			} else {
				warnings = append(warnings, text)
			}
		}
	}
	r.blockers, r.warnings = joinDistinct(blockers), joinDistinct(warnings)
}

func joinDistinct(messages []string) string {
	all := ""
	for _, m := range messages {
		if !strings.Contains(all, m) {
			all += " | " + m
		}
	}
	return strings.TrimPrefix(all, " | ")
}

// awaitReady waits until the pair has been ready for hold without a break.
func (r *pairRun) awaitReady(ctx context.Context, hold time.Duration) bool {
	deadline := time.Now().Add(hold + scale(readyTimeout, r.slack))
	var readySince, namedSince time.Time
	for r.poll(ctx); r.err == nil; r.poll(ctx) {
		now := time.Now()
		r.recordStatus()
		ready := fleet.Armed(r.state)
		readySince = holdsSince(readySince, ready, now)
		namedSince = holdsSince(namedSince, !ready && len(mentionedFaults(r.trial.Faults, r.blockers)) > 0, now)
		switch {
		case ready && now.Sub(readySince) >= hold:
			r.blockers, r.warnings = "", ""
			return true
		case !ready && now.After(deadline), !namedSince.IsZero() && now.Sub(namedSince) > scale(namedTimeout, r.slack):
			r.blocked = true
			r.checkStillServing(ctx)
			return false
		}
	}
	return false
}

// holdsSince returns when a condition began to hold, or zero if it does not hold.
func holdsSince(began time.Time, holds bool, now time.Time) time.Time {
	switch {
	case !holds:
		return time.Time{}
	case began.IsZero():
		return now
	}
	return began
}

// checkStillServing ends a trial in which the pair is not ready: a healthy primary must keep running, with every
// row.
func (r *pairRun) checkStillServing(ctx context.Context) {
	if last, _ := r.writer.lastCommit(); last.IsZero() {
		return // The pair has never begun.
	}
	for began := time.Now(); r.err == nil && time.Since(began) < scale(3*maxWritePause, r.slack); r.poll(ctx) {
		if _, ok := r.writer.firstAfter(began); ok {
			r.checkRows(ctx)
			return
		}
	}
}

// losePrimary cuts the power of the primary's host. extra is added to the time that the pair has stated.
func (r *pairRun) losePrimary(ctx context.Context, extra time.Duration) bool {
	stated := r.state.GetEstimate().GetOutage().AsDuration()
	if r.err = r.primary.CutToward(r.mirror); r.err != nil {
		return false
	}
	_ = clock.Sleep(ctx, cutOffDelay)
	r.primary.Kill()
	r.swapRoles(ctx)
	return r.awaitWrites(ctx, "the loss of the primary", time.Now(), stated+extra)
}

// loseMirror cuts the power of the mirror's host.
func (r *pairRun) loseMirror(ctx context.Context, extra time.Duration) bool {
	stated := r.state.GetPolicy().GetMirrorTimeout().AsDuration()
	r.mirror.Kill()
	return r.awaitWrites(ctx, "the loss of the mirror", time.Now(), stated+extra)
}

// awaitWrites measures an outage, and checks the rows of the primary that ends it.
func (r *pairRun) awaitWrites(ctx context.Context, event string, began time.Time, stated time.Duration) bool {
	r.healthySince = time.Time{}
	o := outage{event: event, limit: stated + scale(outageMargin, r.slack)}
	// Waiting beyond the limit tells "late" from "never".
	for !o.ended && r.err == nil && o.took < o.limit+scale(readyTimeout/2, r.slack) {
		r.poll(ctx)
		o.took = time.Since(began)
		if acked, ok := r.writer.firstAfter(began); ok {
			o.took, o.ended = acked.Sub(began), true
		}
	}
	r.outages = append(r.outages, o)
	if !o.ended {
		r.recordStatus()
		_, err := r.writer.lastCommit()
		r.warnings += fmt.Sprintf(" (the client's last error: %v)", err)
		return false
	}
	r.healthySince = time.Now()
	return r.checkRows(ctx)
}

// checkRows looks for every acknowledged row on the primary.
func (r *pairRun) checkRows(ctx context.Context) bool {
	acknowledged := r.writer.acknowledged()
	rows, err := r.read(ctx, r.primary)
	if err != nil {
		r.err = err
		return false
	}
	r.missing = rows.countMissing(acknowledged)
	return r.missing == 0
}

func (r *pairRun) read(ctx context.Context, h *fleet.Host) (table, error) {
	var rows table
	err := r.retry(ctx, func(ctx context.Context) (err error) {
		rows, err = readTable(ctx, r.db, r.db.hostEndpoint(h))
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the table on %s: %w", h.Name, err)
	}
	return rows, nil
}

// retry repeats a call that may meet a restart or a terminated session, until queryTimeout.
func (r *pairRun) retry(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, scale(queryTimeout, r.slack))
	defer cancel()
	var earlier error
	for {
		err := call(ctx)
		if err == nil {
			return nil
		}
		if clock.Sleep(ctx, pollInterval) != nil {
			return errors.Join(earlier, err)
		}
		earlier = err
	}
}

// compareTables pauses the writer until both hosts have the same table.
func (r *pairRun) compareTables(ctx context.Context) bool {
	r.writer.pause()
	defer func() {
		r.writer.writeTo(ctx, r.db.hostEndpoint(r.primary))
		r.healthySince = time.Now()
	}()
	for deadline := time.Now().Add(scale(queryTimeout, r.slack)); ; _ = clock.Sleep(ctx, pollInterval) {
		var sums [2]string
		for i, h := range []*fleet.Host{r.primary, r.mirror} {
			rows, err := r.read(ctx, h)
			if err != nil {
				r.err = err
				return false
			}
			sums[i] = rows.checksum()
		}
		if sums[0] == sums[1] {
			return true
		}
		if time.Now().After(deadline) {
			r.diverged = fmt.Sprintf("the primary has %s, the mirror %s", sums[0], sums[1])
			return false
		}
	}
}

// rejoin starts the lost host, which is the mirror now, and waits until the pair is ready with equal tables.
func (r *pairRun) rejoin(ctx context.Context) bool {
	if r.err = r.mirror.Start(); r.err != nil {
		return false
	}
	return r.awaitReady(ctx, 0) && r.compareTables(ctx)
}
