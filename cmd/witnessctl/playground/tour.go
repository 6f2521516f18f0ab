//go:build linux || darwin

package playground

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// scene is one fault of the tour.
type scene struct {
	text          string
	fault, repair []string      // commands of the prompt
	moves         string        // the pair whose mirror must take over, if any
	limit         time.Duration // of that pair's pause
}

const (
	// unaffectedLimit is the longest pause of a pair that a fault must not affect. It is well below one lease.
	unaffectedLimit = time.Second
	// resumeTimeout is how long the tour waits for writes, so that it can show a pause that is over its limit.
	resumeTimeout = 20 * time.Second
)

func scenes() []scene {
	return []scene{{
		text:  "The leading witness node is lost. No pair may be affected.",
		fault: []string{"lose leader", "sleep 4s"}, repair: []string{"start witness"},
	}, {
		text:  "The primary database of sales crashes. The mirror must take over at once.",
		fault: []string{"crash sales"}, moves: "sales", limit: 2 * time.Second,
	}, {
		text:  "The primary host of orders is lost. The mirror must take over when the write lease (3 s) expires.",
		fault: []string{"lose orders"}, repair: []string{"pair list", "start all"}, moves: "orders", limit: 5 * time.Second,
	}, {
		text:  "An operator switches billing over. Writes may pause only briefly.",
		fault: []string{"pair switchover billing"}, moves: "billing", limit: 2 * time.Second,
	}, {
		text:  "The whole witness is lost. A primary that reaches its mirror must keep accepting writes.",
		fault: []string{"lose witness", "sleep 8s"}, repair: []string{"start witness"},
	}}
}

// playTour stops at the first guarantee that is broken or cannot be verified.
func (p *playground) playTour(ctx context.Context) error {
	for i, s := range scenes() {
		p.out.printf("\n== %d. %s\n", i+1, s.text)
		if err := p.playScene(ctx, s); err != nil {
			if ctx.Err() == nil {
				p.printError(p.echoAndExecute(ctx, "log all")) // The logs are about to be removed.
			}
			return fmt.Errorf("step %d of the tour: %w", i+1, err)
		}
	}
	p.out.printf("\n== Every acknowledged row must be on every host of its pair.\n\n")
	for _, w := range p.writers {
		rows := w.progress().rows
		timeout := p.scale(resumeTimeout)
		if err := runAll(w.hosts, func(h *machine) error { return w.awaitRows(ctx, h, rows, timeout) }); err != nil {
			return err
		}
		p.out.printf("%-8s all %d rows are on %s\n", w.pair, len(rows), joinNames(w.hosts))
	}
	p.out.printf("\nEvery guarantee was kept. To try your own faults, run the demo command without --tour.\n")
	return nil
}

func (p *playground) playScene(ctx context.Context, s scene) error {
	before, err := p.verifyAll(ctx, resumeTimeout)
	if err != nil {
		return err
	}
	for _, w := range p.writers {
		w.resetLongestPause()
	}
	if err := p.executeAll(ctx, s.fault); err != nil {
		return err
	}
	p.out.printf("\n%swriter\n", prompt)
	after, err := p.verifyAll(ctx, resumeTimeout)
	if err != nil {
		return err
	}
	for i, w := range p.writers {
		p.out.printf("%-8s %s\n", w.pair, after[i].describe())
		want := expectation{limit: p.scale(unaffectedLimit)}
		if w.pair == s.moves {
			want = expectation{limit: p.scale(s.limit), replaced: before[i].host}
		}
		if broken := want.check(after[i]); broken != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", w.pair, broken))
		}
	}
	if err != nil {
		return err
	}
	return p.executeAll(ctx, append(s.repair, "wait"))
}

func (p *playground) executeAll(ctx context.Context, lines []string) error {
	for _, line := range lines {
		if err := p.echoAndExecute(ctx, line); err != nil {
			return fmt.Errorf("%s: %w", line, err)
		}
	}
	return nil
}

// expectation is what a pair's writer must observe in a scene, apart from losing no row.
type expectation struct {
	limit    time.Duration // of the longest pause
	replaced *machine      // the primary that must have been replaced, if any
}

func (e expectation) check(r result) error {
	switch {
	case r.unknown != nil || r.lost > 0:
		return errors.New(r.describeRows())
	case r.host == e.replaced:
		return fmt.Errorf("the mirror did not take over from %s", r.host.name)
	case r.longest > e.limit:
		return fmt.Errorf("writes paused for %s, and the limit is %s; on a busy machine, raise --slack (make demo SLACK=3)",
			formatSeconds(r.longest), formatSeconds(e.limit))
	}
	return nil
}

// awaitRows waits until a host, which may be a replica that lags, has all the rows.
func (w *writer) awaitRows(ctx context.Context, h *machine, rows []int, timeout time.Duration) (err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_ = poll(ctx, func() bool {
		var missing int
		if missing, err = w.countMissing(ctx, h, rows); missing > 0 {
			err = fmt.Errorf("%s lacks %d acknowledged rows of %s", h.name, missing, w.pair)
		}
		return err == nil
	})
	return err
}
