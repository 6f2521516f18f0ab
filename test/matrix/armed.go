package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// The property that "armed" stands for: if a pair has reported ready for five seconds and then loses the
// primary's host, the mirror accepts writes within the lease plus its own estimate, and has every acknowledged
// row.
const (
	// readyPeriod is how long the pair must report ready without a break.
	readyPeriod = 5 * time.Second
	// readyTimeout is how long a healthy pair may report not ready.
	readyTimeout = 75 * time.Second
	// worstPause is the longest write downtime that applying the states may cause.
	worstPause = 12 * time.Second
	// maxReasonBytes truncates the reasons that a pair reports.
	maxReasonBytes = 600
	// takeoverTimeout is how long to wait for the mirror's first commit.
	takeoverTimeout = 45 * time.Second
)

// draw is one pair with one combination.
type draw struct {
	fleet   *fleet.Fleet
	pair    *fleet.Pair
	states  combination
	clients *fleet.Clients
	undo    []func() // cleanups
	// promotion is the time allowed for the promotion itself while other pairs load the CPUs.
	promotion time.Duration

	last *witnessv1.Pair // as last read from the witness
}

// run applies the states and checks the property. An error means that the draw is inconclusive.
func (d *draw) run(ctx context.Context, res *drawResult) error {
	if _, err := d.fleet.WaitArmed(ctx, 60*time.Second, d.pair.Name); err != nil {
		if res.Words = d.fetchReasons(ctx); !d.states.explainsReasons(res.Words) {
			res.addFailure("it was never ready for a failover, and nothing names the cause: %s", res.Words)
		}
		return ctx.Err()
	}
	a, b := d.pair.Hosts[0], d.pair.Hosts[1]
	clients := []*fleet.Client{
		{Work: fleet.Commits, To: []string{a.Database}, Name: a.Name},
		{Work: fleet.Commits, To: []string{b.Database}, Name: b.Name},
	}
	var err error
	if d.clients, err = d.pair.Run(ctx, a, clients); err != nil {
		return err
	}
	defer d.clients.Stop()
	began := time.Now()
	for _, p := range d.states {
		if p.state.apply == nil {
			continue
		}
		err := p.state.apply(ctx, d, d.pair.Hosts[p.at])
		if err == nil {
			continue
		}
		// Applying a state may fail for a reported reason: a stopped mirror accepts no readers, for example.
		if reasons := d.fetchReasons(context.WithoutCancel(ctx)); ctx.Err() != nil || !d.states.explainsReasons(reasons) {
			return fmt.Errorf("%s: %w; %s", p, err, reasons)
		}
	}
	res.Ready = d.waitReady(ctx)
	if pause := d.clients.Gap(began, time.Now()); pause > worstPause {
		if reasons := d.fetchReasons(ctx); !d.states.mayStop() || !d.states.explainsReasons(reasons) {
			res.addFailure("write downtime of %v before the primary was lost: %s", pause.Round(time.Millisecond), reasons)
		}
	}
	if !res.Ready {
		if res.Words = d.fetchReasons(ctx); !d.states.explainsReasons(res.Words) {
			res.addFailure("it was not ready for a failover for %v, and nothing names the cause: %s", readyTimeout, res.Words)
		}
		return ctx.Err()
	}
	return d.losePrimary(ctx, res)
}

// waitReady waits until the pair has reported ready for readyPeriod.
func (d *draw) waitReady(ctx context.Context) bool {
	var since time.Time
	for end := time.Now().Add(readyTimeout); ctx.Err() == nil && (time.Now().Before(end) || !since.IsZero()); {
		p, err := d.fleet.Get(ctx, d.pair.Name)
		switch {
		case err != nil || !p.GetFailoverReady():
			since = time.Time{}
		case since.IsZero():
			since = time.Now()
		}
		if err == nil {
			d.last = p
		}
		if !since.IsZero() && time.Since(since) >= readyPeriod {
			return true
		}
		_ = clock.Sleep(ctx, pollInterval)
	}
	return false
}

// fetchReasons returns all reported reasons why the pair would not fail over.
func (d *draw) fetchReasons(ctx context.Context) string {
	p, err := d.fleet.Get(ctx, d.pair.Name)
	if err != nil {
		return err.Error()
	}
	return formatReasons(p)
}

func formatReasons(p *witnessv1.Pair) string {
	list := []string{p.GetFailoverBlocked().GetDetail()}
	for _, h := range p.GetHosts() {
		for _, s := range []string{h.GetReport().GetComplaint(), h.GetReport().GetEngine().GetNotPromotable(),
			h.GetReport().GetEngine().GetWarning()} {
			if s != "" {
				list = append(list, h.GetHost()+": "+s)
			}
		}
	}
	all := strings.Join(list, " | ")
	return all[:min(len(all), maxReasonBytes)]
}

// losePrimary powers off the primary's host and checks the failover.
func (d *draw) losePrimary(ctx context.Context, res *drawResult) error {
	primary, mirror := d.pair.Hosts[0], d.pair.Hosts[1]
	if d.last.GetPrimary() == mirror.Name {
		primary, mirror = mirror, primary
	}
	var stated time.Duration
	for _, h := range d.last.GetHosts() {
		if h.GetHost() == mirror.Name {
			stated = h.GetReport().GetEngine().GetServeIn().AsDuration()
		}
	}
	res.Stated = stated.Milliseconds()
	lost := time.Now()
	primary.Kill()
	limit := d.last.GetLongestLease().AsDuration() + stated + d.promotion
	served, ok := d.servedBy(ctx, mirror, lost, max(takeoverTimeout, limit))
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if warned := formatReasons(d.last); !ok && d.states.mayStop() && d.states.explainsReasons(warned) {
		res.Words = warned // it failed over but accepts no writes, as it had warned
		return nil
	}
	if !ok {
		res.addFailure("the pair reported ready for %v, but %s accepted no writes for %v: %s", readyPeriod, mirror.Name,
			served.Round(time.Second), d.fetchReasons(ctx))
		return nil
	}
	res.Served = served.Milliseconds()
	if served > limit {
		res.addFailure("%s took writes after %v, later than %v: lease, %v stated, and a promotion", mirror.Name,
			served.Round(time.Millisecond), limit, stated)
	}
	d.clients.Stop()
	missing, err := missingAt(ctx, d.clients, mirror)
	if err != nil {
		return err
	}
	res.Rows = len(d.clients.Answers())
	if missing > 0 {
		res.addFailure("%d of %d acknowledged rows are not there", missing, res.Rows)
	}
	if mirror.Made.Archive && strings.Contains(mirror.ServerLog(), "archive command failed") {
		res.addFailure("%s cannot archive WAL: its file names collide with files in the archive", mirror.Name)
	}
	if n := d.countClones(); n > d.states.expectedClones() {
		res.addFailure("the database was cloned %d times, want at most %d", n, d.states.expectedClones())
	}
	return nil
}

// servedBy waits for the host's first commit sent after the given time and returns the delay until its
// acknowledgment. It returns false if there was none within limit.
func (d *draw) servedBy(
	ctx context.Context, h *fleet.Host, after time.Time, limit time.Duration,
) (time.Duration, bool) {
	for time.Since(after) < limit && ctx.Err() == nil {
		for _, a := range d.clients.Answers() {
			if a.Host == h.Name && a.Sent.After(after) {
				return a.At.Sub(after), true
			}
		}
		_ = clock.Sleep(ctx, 50*time.Millisecond)
	}
	return time.Since(after), false
}

// countClones counts the clones that were begun.
func (d *draw) countClones() int {
	n := 0
	for _, h := range d.pair.Hosts {
		n += strings.Count(h.ServerLog(), "replication command: BASE_BACKUP")
	}
	return n
}
