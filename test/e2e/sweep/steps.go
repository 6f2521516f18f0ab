//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// The emergency paths, as the names of their steps begin.
const (
	pathPromote  = "promote"
	pathRelease  = "release"
	pathHandover = "handover"
)

const (
	// stepRetryDelay is how much longer an outage may be when a required step fails once.
	stepRetryDelay = 3 * time.Second
	// switchoverOutage is the time without writes that the failure matrix allows for a switchover on a busy machine.
	switchoverOutage = 1500 * time.Millisecond
)

// planStepTrials returns the trials for the steps that have announced themselves with these files.
func planStepTrials(files []string) ([]trial, error) {
	var trials []trial
	for _, path := range []string{pathPromote, pathRelease, pathHandover} {
		var failing, hanging []fault
		before := len(trials)
		for _, file := range files {
			name, kind, _ := strings.Cut(file, ".")
			switch {
			case !strings.HasPrefix(name, path+"_"):
			case faultKind(kind) == kindRequired:
				for _, mode := range []string{stepFail, stepOnce} {
					trials = append(trials, trial{Faults: []fault{newFault(kindRequired, name, mode)}, On: onBoth})
				}
			case faultKind(kind) == kindDeferred:
				failing = append(failing, newFault(kindDeferred, name, stepFail))
				hanging = append(hanging, newFault(kindDeferred, name, stepHang))
			}
		}
		if len(trials) == before {
			return nil, fmt.Errorf("the agent has announced no required step of the path %q", path)
		}
		if len(failing) > 0 {
			trials = append(trials, trial{Faults: failing, On: onBoth}, trial{Faults: hanging, On: onBoth})
		}
	}
	return trials, nil
}

// stepFiles returns the files that inject a fault, one for each host.
func (r *pairRun) stepFiles(f fault) []string {
	var files []string
	for _, h := range r.faultyHosts() {
		files = append(files, filepath.Join(h.FaultsDir(), f.name()+"."+f.value()))
	}
	return files
}

// trySteps injects failures into steps of one path, and takes that path.
func (r *pairRun) trySteps(ctx context.Context) {
	for _, f := range r.trial.Faults {
		for _, file := range r.stepFiles(f) {
			_, unknown := os.Stat(filepath.Join(filepath.Dir(file), f.name()+"."+string(f.kind())))
			r.err = errors.Join(r.err, unknown, os.WriteFile(file, nil, 0o600))
		}
	}
	if r.err != nil || !r.awaitReady(ctx, readyFor+scale(time.Second, r.slack-1)) {
		return
	}
	var extra time.Duration
	if r.trial.Faults[0].value() == stepOnce {
		extra = stepRetryDelay
	}
	path, served := r.trial.Faults[0].path(), false
	switch path {
	case pathPromote:
		served = r.losePrimary(ctx, extra)
	case pathRelease:
		served = r.loseMirror(ctx, extra)
	default:
		served = r.switchOver(ctx, extra)
	}
	if !served {
		return
	}
	r.removeStepFaults()
	switch {
	case r.trial.Faults[0].value() == stepHang:
		// The attempt hangs until its timeout, and the mirror may have to wait for it.
	case path == pathHandover:
		_ = r.awaitReady(ctx, 0) && r.judgeHistory(ctx, r.primary.Name, r.mirror.Name)
	default:
		r.rejoin(ctx)
	}
}

// removeStepFaults also notes the one-time failures that no attempt has used up.
func (r *pairRun) removeStepFaults() {
	for _, f := range r.trial.Faults {
		reached := f.value() != stepOnce
		for _, file := range r.stepFiles(f) {
			reached = errors.Is(os.Remove(file), os.ErrNotExist) || reached
		}
		if !reached {
			r.unreached = append(r.unreached, f)
		}
	}
}

// switchOver requests a switchover. After a one-time failure the operator may have to ask again.
func (r *pairRun) switchOver(ctx context.Context, extra time.Duration) bool {
	once := r.trial.Faults[0].value() == stepOnce
	for attempt := 1; ; attempt++ {
		began := time.Now()
		out, err := r.fleet.Ctl(ctx, "pair", "switchover", r.pair.Name, "--to", r.mirror.Name)
		if err == nil {
			r.swapRoles(ctx)
			return r.awaitWrites(ctx, "the switchover", began, switchoverOutage+extra)
		}
		if !once {
			r.blocked, r.blockers = true, strings.Join(strings.Fields(out), " ")
			r.checkStillServing(ctx)
			return false
		}
		if attempt == 2 {
			r.err = fmt.Errorf("the second switchover failed too: %s", out)
			return false
		}
		r.primaryRun = "" // The failed handover may have stopped the server.
		if !r.awaitWrites(ctx, "the failed switchover", time.Now(), switchoverOutage+extra) || !r.awaitReady(ctx, 0) {
			return false
		}
	}
}
