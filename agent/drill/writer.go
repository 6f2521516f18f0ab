// Package drill is a host's part in a failover drill: a client that measures write downtime and data loss. The
// witness decides which drills run and when.
package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// writeInterval is the pause between rows and between retries. It limits the precision of a measured outage.
	writeInterval = 10 * time.Millisecond
	// writeTimeout bounds one write, because a connection to a lost host hangs.
	writeTimeout = 10 * time.Second
)

// Result holds a writer's measurements.
type Result struct {
	Rows  int // acknowledged
	Lost  int // acknowledged but missing
	Twice int // acknowledged and stored more than once
	// Loss is the time span of the lost rows: from the first lost row's acknowledgement to the last
	// acknowledgement before the primary changed.
	Loss time.Duration
	// Outages are the gaps between one host's last acknowledgement and the other host's first.
	Outages []time.Duration
}

// Writer writes to both hosts of a pair concurrently, without knowing which is primary. One clock times both.
type Writer struct {
	tables map[string]engine.DrillTable // by host
	stop   context.CancelFunc
	ended  sync.WaitGroup
	began  chan struct{} // closed with the first acknowledgement

	mu   sync.Mutex
	next int64
	acks []ack
}

// ack is an acknowledged row.
type ack struct {
	row  int64
	host string
	at   time.Time
}

// NewWriter starts writing. Stop it with Count or Close.
func NewWriter(ctx context.Context, tables map[string]engine.DrillTable) *Writer {
	w := &Writer{tables: tables, began: make(chan struct{})}
	ctx, w.stop = context.WithCancel(ctx)
	for host, table := range tables {
		w.ended.Go(func() { w.writeLoop(ctx, host, table) })
	}
	return w
}

// Began is closed when the first row was acknowledged.
func (w *Writer) Began() <-chan struct{} { return w.began }

func (w *Writer) writeLoop(ctx context.Context, host string, table engine.DrillTable) {
	for {
		row := w.nextRow()
		if writeOne(ctx, table, row) == nil {
			w.recordAck(row, host)
		}
		if clock.Sleep(ctx, writeInterval) != nil {
			return
		}
	}
}

func writeOne(ctx context.Context, table engine.DrillTable, row int64) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	return table.Write(ctx, row)
}

// nextRow never reuses a number, because the outcome of an unacknowledged write is unknown.
func (w *Writer) nextRow() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.next++
	return w.next
}

func (w *Writer) countAcks() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.acks)
}

func (w *Writer) recordAck(row int64, host string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.acks) == 0 {
		close(w.began)
	}
	w.acks = append(w.acks, ack{row: row, host: host, at: clock.Now()})
}

// Close stops the writer without a result.
func (w *Writer) Close(ctx context.Context) {
	w.stop()
	w.ended.Wait()
	for _, table := range w.tables {
		table.Close(ctx)
	}
}

// Count stops the writer, verifies every acknowledged row on the current primary, and drops the table. It first
// waits for one more row, so that an outage which has only just ended is measured.
func (w *Writer) Count(ctx context.Context) (Result, error) {
	defer w.Close(ctx)
	for before := w.countAcks(); w.countAcks() == before; {
		if err := clock.Sleep(ctx, writeInterval); err != nil {
			return Result{}, fmt.Errorf("commit one more row: %w", err)
		}
	}
	w.stop()
	w.ended.Wait()
	rows, err := atPrimary(ctx, w.tables, w.nextRow(), engine.DrillTable.Rows)
	if err != nil {
		return Result{}, fmt.Errorf("verify the rows: %w", err)
	}
	result := computeResult(w.acks, rows)
	if err := Drop(ctx, w.tables, w.nextRow()); err != nil {
		return result, err
	}
	return result, nil
}

// Drop drops the table on the current primary. row must be an unused row number.
func Drop(ctx context.Context, tables map[string]engine.DrillTable, row int64) error {
	_, err := atPrimary(ctx, tables, row, func(t engine.DrillTable, ctx context.Context) (struct{}, error) {
		return struct{}{}, t.Drop(ctx)
	})
	if err != nil {
		return fmt.Errorf("drop the drill's table: %w", err)
	}
	return nil
}

// atPrimary uses the host that has just acknowledged a row. A mirror would respond too, but may lack the latest
// rows.
func atPrimary[T any](
	ctx context.Context, tables map[string]engine.DrillTable, row int64,
	ask func(engine.DrillTable, context.Context) (T, error),
) (T, error) {
	var none T
	for {
		var refused []error
		for host, table := range tables {
			err := writeOne(ctx, table, row)
			if err == nil {
				return ask(table, ctx)
			}
			refused = append(refused, fmt.Errorf("%s: %w", host, err))
		}
		if err := clock.Sleep(ctx, writeInterval); err != nil {
			return none, errors.Join(refused...)
		}
	}
}

// computeResult compares the acknowledged rows, in time order, with the stored rows.
func computeResult(acks []ack, rows []int64) Result {
	slices.Sort(rows)
	r := Result{Rows: len(acks)}
	var lost time.Time // when the first lost row since the last primary change was acknowledged
	for i, a := range acks {
		if i > 0 && a.host != acks[i-1].host {
			before := acks[i-1].at
			r.Outages = append(r.Outages, a.at.Sub(before))
			if !lost.IsZero() {
				r.Loss = max(r.Loss, before.Sub(lost), writeInterval)
				lost = time.Time{}
			}
		}
		at, there := slices.BinarySearch(rows, a.row)
		switch {
		case !there:
			r.Lost++
			if lost.IsZero() {
				lost = a.at
			}
		case at+1 < len(rows) && rows[at+1] == a.row:
			r.Twice++
		}
	}
	if !lost.IsZero() {
		r.Loss = max(r.Loss, acks[len(acks)-1].at.Sub(lost), writeInterval)
	}
	return r
}
