//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/workload"
)

const (
	// readyFor is how long a pair must have reported ready before it loses a host.
	readyFor      = 5 * time.Second
	writeInterval = 50 * time.Millisecond
	pollInterval  = 200 * time.Millisecond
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
	trial   trial
	pair    *lab.Pair
	clients *workload.Loop
	history check.History
	evidence

	state           *witnessv1.Pair // from the last poll
	primary, mirror *lab.Host
	// healthySince is when the primary last had a reason to acknowledge nothing. It is zero while it has one.
	healthySince time.Time
	// primaryRun identifies the server process that must keep running.
	primaryRun string
	// damaged is a host whose database cannot be expected to keep running.
	damaged *lab.Host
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
	limit := scale(maxWritePause, r.slack)
	if commits := r.clients.CommitsSince(time.Time{}); len(commits) > 0 &&
		min(time.Since(commits[len(commits)-1].End), time.Since(r.healthySince)) > limit {
		return fmt.Sprintf("no commit for %v (the client's last error: %v)", limit, r.clients.LastError())
	}
	return ""
}

func (r *pairRun) swapRoles(ctx context.Context) {
	r.primary, r.mirror, r.primaryRun = r.mirror, r.primary, ""
	r.clients.Stop()
	r.clients.Start(ctx, r.primary.Name)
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
		ready := lab.Armed(r.state)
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

// checkStillServing ends a trial in which the pair is not ready: a healthy primary must keep running, with every row.
func (r *pairRun) checkStillServing(ctx context.Context) {
	hasBegun := len(r.clients.CommitsSince(time.Time{})) > 0
	if hasBegun && r.awaitCommit(ctx, time.Now(), scale(3*maxWritePause, r.slack)) {
		r.judgeHistory(ctx, r.primary.Name)
	}
}

// awaitCommit reports whether a transaction that begins after an instant is acknowledged within the timeout.
func (r *pairRun) awaitCommit(ctx context.Context, from time.Time, timeout time.Duration) bool {
	for r.err == nil && time.Since(from) < timeout {
		if r.poll(ctx); len(r.clients.CommitsSince(from)) > 0 {
			return true
		}
	}
	return false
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

// awaitWrites puts the pair's "ready" to the test, and checks the data of the primary that ends the outage.
func (r *pairRun) awaitWrites(ctx context.Context, event string, began time.Time, stated time.Duration) bool {
	r.healthySince = time.Time{}
	limit := stated + scale(outageMargin, r.slack)
	served := r.awaitCommit(ctx, began, limit+scale(readyTimeout/2, r.slack)) // long enough to tell late from never
	r.history.Claims = append(r.history.Claims,
		check.Claim{Text: "the pair was ready before " + event, From: began, Until: time.Now(), Limit: limit})
	if !served {
		r.recordStatus()
		r.warnings += fmt.Sprintf(" (the client's last error: %v)", r.clients.LastError())
		return r.judgeHistory(ctx)
	}
	return r.judgeHistory(ctx, r.primary.Name)
}

// judgeHistory pauses the client, and judges the trial so far by the copies on the hosts, the primary's first.
func (r *pairRun) judgeHistory(ctx context.Context, hosts ...string) bool {
	copies, err := r.clients.ReadCopies(ctx, scale(queryTimeout, r.slack), hosts...)
	r.history.Ops, r.history.Copies, r.err = r.clients.Ops(), copies, errors.Join(r.err, err)
	r.checked, r.healthySince = check.Judge(&r.history), time.Now()
	r.clients.Start(ctx, r.primary.Name)
	return r.err == nil && len(copies) > 0 && !r.checked.Has(check.Safety) && !r.checked.Has(check.Progress)
}

// rejoin starts the lost host, which is the mirror now, and waits until the pair is ready with equal copies.
func (r *pairRun) rejoin(ctx context.Context) bool {
	if r.err = r.mirror.Start(); r.err != nil {
		return false
	}
	return r.awaitReady(ctx, 0) && r.judgeHistory(ctx, r.primary.Name, r.mirror.Name)
}
