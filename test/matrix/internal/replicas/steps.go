package replicas

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fleet"
)

const (
	pollInterval = 100 * time.Millisecond
	// stepTimeout bounds each wait. Slack adds half of it for each step above 1.
	stepTimeout = time.Minute
	// unnoticed is the longest time between two commits that does not count as a pause.
	unnoticed = 500 * time.Millisecond
)

// check ends the run if a step has failed.
func (r *run) check(err error) {
	if err != nil {
		r.cancel(err)
	}
}

// expect records a broken guarantee, and lets the run continue.
func (r *run) expect(ok bool, format string, args ...any) {
	if !ok && r.ctx.Err() == nil {
		r.result.Broken = append(r.result.Broken, fmt.Sprintf(format, args...))
	}
}

func (r *run) addFigure(name string, value, limit time.Duration) {
	if r.ctx.Err() == nil {
		f := figure{Name: name, Value: value, Limit: limit}
		r.result.Figures = append(r.result.Figures, f)
		r.narrate("   Measured: %v.", f)
	}
}

// addDowntime records the longest time without an acknowledged commit since from.
func (r *run) addDowntime(name string, from time.Time, limit time.Duration) {
	r.addFigure(name, r.clients.Gap(from, time.Now()), limit)
}

func (r *run) sleep(d time.Duration) { _ = clock.Sleep(r.ctx, d) }

// retry calls try until it succeeds.
func (r *run) retry(goal string, try func() error) {
	timeout := stepTimeout * time.Duration(1+r.slack) / 2
	for began := time.Now(); r.ctx.Err() == nil; r.sleep(pollInterval) {
		err := try()
		if err == nil {
			return
		}
		if time.Since(began) > timeout {
			r.check(fmt.Errorf("waited %v until %s: %w", timeout, goal, err))
		}
	}
}

func (r *run) await(goal string, reached func() bool) {
	r.retry(goal, func() error {
		if !reached() {
			return errors.New("timed out")
		}
		return nil
	})
}

func (r *run) awaitPair(goal string, reached func(*witnessv1.Pair) bool) (p *witnessv1.Pair) {
	r.retry(goal, func() (err error) {
		if p, err = r.readPair(r.ctx); err != nil || reached(p) {
			return err
		}
		state := []string{"primary " + p.GetPrimary(), "mirror " + p.GetMirror(), p.GetFailoverBlocked().GetDetail(),
			p.GetSiteFailoverBlocked().GetDetail()}
		for _, c := range p.GetReplicas() {
			state = append(state, c.GetBlocked().GetDetail())
		}
		return errors.New(strings.Join(slices.DeleteFunc(state, func(s string) bool { return s == "" }), "; "))
	})
	return p
}

func (r *run) getPair() *witnessv1.Pair {
	return r.awaitPair("the witness responds", func(*witnessv1.Pair) bool { return true })
}

// awaitHealthy waits until the pair has all the protection that its policy asks for, and every replica replicates.
func (r *run) awaitHealthy() *witnessv1.Pair {
	return r.awaitPair("the pair and its replicas are healthy", func(p *witnessv1.Pair) bool {
		for _, c := range p.GetReplicas() {
			if !c.GetReplicating() || c.GetReplica().GetSpare() && !c.GetUsable() {
				return false
			}
		}
		if p.GetPause() != nil {
			return p.GetProcedure() == nil // a paused pair is never armed
		}
		return fleet.Armed(p) && (p.GetSiteFailoverReady() || p.GetPolicy().GetSiteFailover().AsDuration() == 0)
	})
}

func (r *run) awaitArmed(primary, mirror *fleet.Host) {
	r.awaitPair(primary.Name+" is armed with "+mirror.Name, func(p *witnessv1.Pair) bool {
		return fleet.Armed(p) && p.GetPrimary() == primary.Name && p.GetMirror() == mirror.Name
	})
}

func (r *run) awaitReplica(h *fleet.Host, goal string, reached func(*witnessv1.ReplicaState) bool) {
	r.awaitPair(h.Name+" "+goal, func(p *witnessv1.Pair) bool {
		return slices.ContainsFunc(p.GetReplicas(), func(c *witnessv1.ReplicaState) bool {
			return c.GetReplica().GetMember().GetHost() == h.Name && reached(c)
		})
	})
}

// awaitCommit returns when the host acknowledged its first commit that was sent after from.
func (r *run) awaitCommit(h *fleet.Host, from time.Time) (at time.Time) {
	r.await(h.Name+" acknowledges a commit", func() (ok bool) {
		at, ok = r.clients.FirstOn(h.Name, from)
		return ok
	})
	return at
}

// awaitEvent returns this run's first event of a kind about a host.
func (r *run) awaitEvent(kind string, h *fleet.Host) (found *witnessv1.Event) {
	r.await("the history has "+kind+" for "+h.Name, func() bool {
		return r.readHistory(r.ctx) == nil && slices.ContainsFunc(r.history[r.firstEvent:], func(e *witnessv1.Event) bool {
			found = e
			return e.GetKind() == kind && e.GetHost() == h.Name
		})
	})
	return found
}

func (r *run) readRows(h *fleet.Host) (rows map[int64]bool) {
	r.retry(h.Name+" can be read", func() (err error) {
		rows, err = h.Rows(r.ctx)
		return err
	})
	return rows
}

// runCommand runs witnessctl once.
func (r *run) runCommand(args ...string) {
	line := "witnessctl " + strings.Join(args, " ")
	out, err := r.Ctl(r.ctx, args...)
	if out = strings.TrimRight(out, "\n"); err != nil {
		r.check(fmt.Errorf("%s: %w: %s", line, err, out))
	}
	r.narrate("$ %s\n   %s", line, strings.ReplaceAll(out, "\n", "\n   "))
}

// moveLeader makes a site's node the leader.
func (r *run) moveLeader(to fleet.Site) {
	node := to.Nodes[0]
	r.retry(node.ID+" is the leader", func() error {
		if leader, err := r.Leader(r.ctx); err != nil || leader == node {
			return err
		}
		_, err := r.Ctl(r.ctx, "node", "transfer", "--to", node.ID)
		return err
	})
}

// killPrimary cuts a primary's power, and returns when its successor acknowledged the first commit.
func (r *run) killPrimary(primary, next *fleet.Host) time.Time {
	primary.Kill()
	return r.awaitCommit(next, time.Now())
}

// expectCloned checks whether hosts were cloned during this run.
func (r *run) expectCloned(want bool, hosts ...*fleet.Host) {
	for _, h := range hosts {
		id, err := h.CopyID()
		r.check(err)
		r.expect((id != r.copies[h]) == want, "%s was cloned: %t, want %t", h.Name, !want, want)
	}
}
