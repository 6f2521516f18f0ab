package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/testenv"
	"github.com/witnessd/witnessd/test/workload"
)

// This file collects what the checker needs besides the clients' transactions.

const (
	// readTimeout is for how long a busy host or witness is asked again, and a standby may take to catch up.
	readTimeout = 30 * time.Second
	// pollInterval is the pause between those attempts, and between two questions for a standby's lag.
	pollInterval = 250 * time.Millisecond
)

// retryRead calls read until it succeeds or readTimeout has passed.
func retryRead(ctx context.Context, read func(context.Context) error) error {
	return testenv.PollEvery(ctx, pollInterval, readTimeout, func() error {
		attempt, cancel := context.WithTimeout(ctx, readTimeout)
		defer cancel()
		return read(attempt)
	})
}

// beginHistory installs the workload, and records the state before the run.
func (c *Clients) beginHistory(ctx context.Context, primary *Host) error {
	var rows map[int64]bool
	err := retryRead(ctx, func(ctx context.Context) (err error) {
		if err = c.installWorkload(ctx, primary); err == nil {
			rows, err = primary.readRows(ctx)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("install the workload on %s: %w", primary.Name, err)
	}
	first := c.pair.rows.Load() + 1
	c.history = check.History{
		Engine: c.fleet.opts.Engine, First: first, Earlier: workload.CopyOfRows(rows, first).Earlier,
		Primaries: []string{primary.Name},
	}
	// Without a witness, the events are later read from the start, which only makes more turns acceptable.
	events, _ := c.fleet.Events(ctx, c.pair.Name, 0)
	if c.events = []*witnessv1.Event{{Sequence: 1}}; len(events) > 0 {
		c.events = events[len(events)-1:]
	}
	return nil
}

func (c *Clients) installWorkload(ctx context.Context, primary *Host) error {
	if c.dialect != nil {
		return primary.asOwner(ctx, func(s workload.Session) error { return c.dialect.Install(ctx, s) })
	}
	conn, err := primary.engine.(rowKit).connect(ctx)
	if err != nil {
		return err
	}
	defer conn.close()
	return conn.insertRow(ctx, c.pair.rows.Add(1)) // it creates the table
}

// Record lets a scenario add its permits, claims and findings to the history. It is safe for concurrent use.
func (c *Clients) Record(change func(*check.History)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.history)
}

// recordLags asks a host for its lag, as a load balancer does, until ctx is done.
func (c *Clients) recordLags(ctx context.Context, h *Host) {
	for clock.Sleep(ctx, pollInterval) == nil {
		asked := time.Now()
		response, err := h.httpGet("/replica")
		if err != nil {
			continue
		}
		var body struct {
			Lag *float64 `json:"lag_seconds"`
		}
		if errors.Join(json.NewDecoder(response.Body).Decode(&body), response.Body.Close()) == nil && body.Lag != nil {
			c.Record(func(history *check.History) {
				has := asked.Add(-time.Duration(*body.Lag * float64(time.Second)))
				history.Lags = append(history.Lags, check.StatedLag{Host: h.Name, At: time.Now(), Has: has})
			})
		}
	}
}

// ReadEvents adds the witness's new events to the history, and returns all events of the run. A scenario must call it
// before it restores the witness from a backup, which forgets events and reuses their numbers.
func (c *Clients) ReadEvents(ctx context.Context) ([]*witnessv1.Event, error) {
	c.mu.Lock()
	after := c.events[0].GetSequence()
	c.mu.Unlock()
	for {
		page, err := c.fleet.Events(ctx, c.pair.Name, after)
		c.mu.Lock()
		for _, e := range page {
			after = e.GetSequence()
			if !slices.ContainsFunc(c.events, func(known *witnessv1.Event) bool {
				return known.GetSequence() == after && proto.Equal(known, e)
			}) {
				c.events = append(c.events, e)
				addEvent(&c.history, e)
			}
		}
		all := slices.Clone(c.events[1:])
		if c.mu.Unlock(); len(page) == 0 {
			return all, err
		}
	}
}

// savedCount finds the figure that an operator reads in a COMMITS_SAVED event.
var savedCount = regexp.MustCompile(`saved (\d+) commit`)

func addEvent(h *check.History, e *witnessv1.Event) {
	at := e.GetAt().AsTime()
	switch e.GetKind() {
	case "FORMED", "PROMOTED", "ADOPTED", "BREAK_GLASS":
		h.Primaries = append(h.Primaries, e.GetHost())
	case "COMMITS_SAVED":
		save := check.Save{At: at, Host: e.GetHost(), Commits: -1}
		if match := savedCount.FindStringSubmatch(e.GetCause()); match != nil {
			save.Commits, _ = strconv.Atoi(match[1]) // digits only
		}
		h.Saves = append(h.Saves, save)
	}
	var cost struct {
		Loss *int64 `json:"loss_ms"`
		More bool   `json:"loss_more"`
	}
	if json.Unmarshal([]byte(e.GetRequest()), &cost) == nil && cost.Loss != nil {
		h.Losses = append(h.Losses, check.StatedLoss{
			At: at, Primary: h.Primaries[len(h.Primaries)-1], Unknown: cost.More,
			Span: time.Duration(*cost.Loss) * time.Millisecond,
		})
	}
}

// HistoryPath returns where Check saves the history.
func (c *Clients) HistoryPath() string { return c.fleet.historyPath(c.pair) }

func (f *Fleet) historyPath(p *Pair) string { return filepath.Join(f.dir, p.Name+"-history.jsonl") }

// Check stops the clients, completes and saves the history, and judges it. It compares the copies on the given hosts,
// by default on all of the pair's. Every scenario ends with it, after its repairs.
func (c *Clients) Check(ctx context.Context, hosts ...*Host) check.Result {
	c.Stop()
	if len(hosts) == 0 {
		hosts = c.pair.AllHosts()
	}
	copies, errCopies := c.readCopies(ctx, hosts)
	errEvents := retryRead(ctx, func(ctx context.Context) error { _, err := c.ReadEvents(ctx); return err })
	if err := c.fleet.TakeCrashes(c.pair); err != nil {
		c.Record(func(h *check.History) { h.Add(check.Safety, "%v", err) })
	}
	c.mu.Lock()
	h := c.history
	c.mu.Unlock()
	if h.Copies, h.Findings = copies, slices.Clone(h.Findings); errCopies != nil {
		h.Unreadable = errCopies.Error()
	}
	if errEvents != nil {
		h.Add(check.Inconclusive, "read the witness's events: %v", errEvents)
		h.Primaries, h.Losses = nil, []check.StatedLoss{{At: time.Now(), Unknown: true}}
	}
	if err := h.Write(c.HistoryPath()); err != nil {
		h.Add(check.Inconclusive, "%v", err)
	}
	return check.Judge(&h)
}

var errCopiesDiffer = errors.New("the copies differ")

// readCopies reads the hosts until they agree, and returns the primary's copy first. The primary is read last, because
// a commit that was in flight may still arrive.
func (c *Clients) readCopies(ctx context.Context, hosts []*Host) (copies []workload.Copy, err error) {
	err = retryRead(ctx, func(ctx context.Context) error {
		primary := c.findPrimary(hosts)
		if primary == nil {
			return errors.New("no host is the primary")
		}
		var standbys []workload.Copy
		var errs []error
		for _, h := range hosts {
			if h == primary || !c.fleet.MirrorsReadable() {
				continue
			}
			standby, err := c.readCopy(ctx, h)
			if errs = append(errs, err); err == nil {
				standbys = append(standbys, standby)
			}
		}
		final, err := c.readCopy(ctx, primary)
		if err != nil {
			return err
		}
		copies = slices.Insert(standbys, 0, final)
		if err = errors.Join(errs...); err == nil &&
			slices.ContainsFunc(copies[1:], func(standby workload.Copy) bool { return !standby.Equal(final) }) {
			return errCopiesDiffer
		}
		return err
	})
	if errors.Is(err, errCopiesDiffer) {
		return copies, nil // the checker says how
	}
	return copies, err
}

// findPrimary asks the agents. In a pair that they do not manage, it takes a host that accepts the clients' writes.
func (c *Clients) findPrimary(hosts []*Host) *Host {
	i := slices.IndexFunc(hosts, func(h *Host) bool { return h.Probe("/primary") })
	if answers := c.Answers(); i < 0 && len(answers) > 0 {
		last := answers[len(answers)-1]
		i = slices.IndexFunc(hosts, func(h *Host) bool { return last.Primary && h.Name == last.Host && !h.Probe("/replica") })
	}
	if i < 0 {
		return nil
	}
	return hosts[i]
}

func (c *Clients) readCopy(ctx context.Context, h *Host) (data workload.Copy, err error) {
	if c.dialect == nil {
		var rows map[int64]bool
		rows, err = h.readRows(ctx)
		data = workload.CopyOfRows(rows, c.history.First)
	} else {
		err = h.asOwner(ctx, func(s workload.Session) (err error) {
			data, err = c.dialect.ReadCopy(ctx, s, c.history.First)
			return err
		})
	}
	if data.Host = h.Name; err != nil {
		return data, fmt.Errorf("read the copy on %s: %w", h.Name, err)
	}
	return data, nil
}
