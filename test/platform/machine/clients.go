package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
)

// clients commit rows sequentially, each keeping its session open for as long as possible.
type clients struct {
	connect func(context.Context) (session, error)
	row     atomic.Int64

	mu   sync.Mutex
	at   []time.Time // when a commit was acknowledged
	rows []int64     // the acknowledged rows
	cuts []cut
}

// A cut is an unexpected disconnect.
type cut struct {
	at  time.Time
	why string
}

func (c cut) String() string { return c.at.Format("15:04:05.000") + " " + c.why }

const (
	sessions       = 3
	commitInterval = 5 * time.Millisecond // two commits of a client
	commitTimeout  = 5 * time.Second      // commits may wait for a lost mirror
)

func startClients(ctx context.Context, e engine) *clients {
	c := &clients{connect: e.connect}
	for range sessions {
		go func() {
			for ctx.Err() == nil {
				c.runSession(ctx)
				_ = clock.Sleep(ctx, 20*time.Millisecond)
			}
		}()
	}
	return c
}

// runSession commits rows until the first error.
func (c *clients) runSession(ctx context.Context) {
	conn, err := c.connect(ctx)
	if err != nil {
		return // the gap shows it
	}
	defer conn.close(ctx)
	for ctx.Err() == nil {
		row := c.row.Add(1)
		within, cancel := context.WithTimeout(ctx, commitTimeout)
		_, err := conn.query(within, fmt.Sprintf("insert into acknowledged values (%d)", row))
		cancel()
		now := time.Now()
		c.mu.Lock()
		if err != nil {
			c.cuts = append(c.cuts, cut{now, strings.ReplaceAll(err.Error(), "\n", " ")})
			c.mu.Unlock()
			return
		}
		c.at, c.rows = append(c.at, now), append(c.rows, row)
		c.mu.Unlock()
		time.Sleep(commitInterval)
	}
}

// downtimeSince returns the longest gap between acknowledged commits, its start, and the disconnects.
func (c *clients) downtimeSince(from time.Time) (longest time.Duration, began time.Time, cuts []cut) {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := from
	for _, at := range append(slices.Clip(c.at), time.Now()) {
		if !at.After(last) {
			continue
		}
		if at.Sub(last) > longest {
			longest, began = at.Sub(last), last
		}
		last = at
	}
	for _, one := range c.cuts {
		if one.at.After(from) {
			cuts = append(cuts, one)
		}
	}
	return longest, began, cuts
}

// checkRows returns an error if an acknowledged row is missing.
func (c *clients) checkRows(ctx context.Context) error {
	c.mu.Lock()
	rows := slices.Clip(c.rows)
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	conn, err := c.connect(ctx)
	if err != nil {
		return fmt.Errorf("look the rows up: %w", err)
	}
	defer conn.close(ctx)
	ids, err := conn.query(ctx, "select id from acknowledged")
	if err != nil {
		return fmt.Errorf("look the rows up: %w", err)
	}
	found := make(map[string]bool, len(rows))
	for _, id := range ids {
		found[id] = true
	}
	missing := 0
	for _, row := range rows {
		if !found[fmt.Sprint(row)] {
			missing++
		}
	}
	if missing > 0 {
		return fmt.Errorf("%d of %d acknowledged rows are missing", missing, len(rows))
	}
	return nil
}
