package replicas

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fleet"
)

// run is one execution of a row. The first step that fails cancels ctx, after which no step waits or records anything.
// So scripts need no error handling.
type run struct {
	*lab
	ctx    context.Context
	cancel context.CancelCauseFunc

	clients    *fleet.Clients
	before     *witnessv1.Pair
	firstEvent int                    // index in history
	copies     map[*fleet.Host]string // each host's CopyID before the script
	loss       lossRule
	result     result
}

// runRow runs a row's script, repairs everything and judges what the clients saw.
func (l *lab) runRow(ctx context.Context, w row) result {
	r := &run{lab: l, copies: map[*fleet.Host]string{}, result: result{At: time.Now().UTC(), Cores: runtime.NumCPU()}}
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	defer r.cancel(nil)
	if l.rows == nil {
		r.formPair(w.policy)
	}
	if r.startClients(w); r.clients != nil {
		w.script(r)
		r.repairAll()
		r.clients.Stop()
		r.judgeRows()
		r.judgeWriters(ctx)
	}
	if err := context.Cause(r.ctx); err != nil {
		r.result.Broken = append(r.result.Broken, err.Error())
	}
	r.result.Took = time.Since(r.result.At)
	return r.result
}

// formPair adds the spares and sets the policy. The leader starts in the primary's site, which is the worst place.
func (r *run) formPair(policy []string) {
	r.awaitPair("the new pair is armed", fleet.Armed)
	for _, h := range r.Pair.Replicas() {
		r.runCommand("replica", "add", r.Pair.Name, "--host", h.Name, "--spare")
	}
	r.moveLeader(r.North)
	r.awaitHealthy()
	r.check(r.SpreadSites())
	if policy != nil {
		r.runCommand(append([]string{"pair", "set", r.Pair.Name}, policy...)...)
	}
}

// startClients records the initial state, and returns when every host has the clients' table.
func (r *run) startClients(w row) {
	r.before = r.awaitHealthy()
	r.retry("the history is read", func() error { return r.readHistory(r.ctx) })
	if r.firstEvent = len(r.history); r.ctx.Err() != nil {
		return
	}
	list, primary := r.Pair.PerHostWriters(), r.Host(r.before.GetPrimary())
	if w.clients != nil {
		list = append(list, w.clients(r)...)
	}
	var err error
	if r.clients, err = r.Pair.Run(r.ctx, primary, list); err != nil {
		r.check(err)
		return
	}
	r.awaitCommit(primary, time.Now().Add(500*time.Millisecond))
	for _, h := range r.Pair.AllHosts() {
		if r.rows == nil {
			r.readRows(h)
		}
		r.copies[h], err = h.CopyID()
		r.check(err)
	}
}

// repairAll reconnects and boots everything, and waits until the pair is healthy and accepts writes.
func (r *run) repairAll() {
	if r.ctx.Err() != nil {
		return // leave the state for the logs
	}
	began := time.Now()
	for _, site := range []fleet.Site{r.North, r.South} {
		if !r.demo {
			site.SetIsolated(false)
		}
		r.check(site.Start())
	}
	r.retry("the pair stays healthy and accepts writes", func() error {
		first, since := r.awaitHealthy(), time.Now()
		r.sleep(time.Second) // a fault may not have been detected yet
		if _, ok := r.clients.FirstOn(first.GetPrimary(), since); !ok {
			return fmt.Errorf("%s acknowledges no commit", first.GetPrimary())
		}
		if r.awaitHealthy().GetRevision() != first.GetRevision() {
			return errors.New("the record keeps changing")
		}
		r.result.Recovery = max(r.result.Recovery, since.Sub(began))
		return nil
	})
}

// judgeRows requires that all hosts end up with the same rows, and that whatever they lack was reported.
func (r *run) judgeRows() {
	var rows map[int64]bool
	r.retry("all hosts have the same rows", func() error {
		rows = r.readRows(r.north1)
		for _, h := range r.Pair.AllHosts()[1:] {
			if other := r.readRows(h); !maps.Equal(rows, other) {
				return fmt.Errorf("north1 has %d, %s has %d", len(rows), h.Name, len(other))
			}
		}
		return nil
	})
	if r.ctx.Err() != nil {
		return
	}
	maps.DeleteFunc(r.rows, func(row int64, _ bool) bool { return rows[row] })
	r.expect(len(r.rows) == 0, "%d rows of earlier runs are lost", len(r.rows))
	r.rows = rows
	commits := r.listCommits()
	r.result.Acknowledged = len(commits)
	lost := slices.DeleteFunc(commits, func(a fleet.Answer) bool { return rows[a.Row] })
	r.result.Lost = len(lost)
	r.expect(len(lost) > 0 || !r.loss.required, "nothing was lost, so the report of the loss was not tested")
	if len(lost) == 0 {
		return
	}
	if r.loss.allowed {
		r.awaitEvent(commitsSaved, r.Host(lost[len(lost)-1].Host))
	}
	var problems []string
	r.result.Reported, problems = r.loss.judge(lost, r.history[r.firstEvent:])
	r.result.Broken = append(r.result.Broken, problems...)
	r.addFigure("time span of the lost commits", spanOf(lost), 0)
}

// judgeWriters looks for split brain, also in a run that has failed otherwise.
func (r *run) judgeWriters(ctx context.Context) {
	r.retry("the history is read", func() error { return r.readHistory(ctx) })
	if r.ctx.Err() != nil && r.readHistory(ctx) != nil {
		return
	}
	primaries := []string{r.before.GetPrimary()}
	for _, e := range r.history[r.firstEvent:] {
		if e.GetKind() == promoted {
			primaries = append(primaries, e.GetHost())
		}
	}
	r.result.SplitBrain = countOutOfTurn(r.clients.Answers(), primaries)
	if n := r.result.SplitBrain; n > 0 {
		r.result.Broken = append(r.result.Broken,
			fmt.Sprintf("split brain: %d responses do not fit the order of primaries %v", n, primaries))
	}
}

func (r *run) listCommits() []fleet.Answer {
	return slices.DeleteFunc(r.clients.Answers(), func(a fleet.Answer) bool { return a.Client.Work != fleet.Commits })
}
