package workload

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/testenv"
)

// Loop runs the mixed workload for the labs that cannot use the fleet's clients. After any error a client reconnects
// and goes on to the next transaction, so a server may reject some kinds altogether. Only one goroutine may use a Loop.
type Loop struct {
	*Dialect
	// Connect opens a session on a host: an application's, or that of the owner, who installs and verifies.
	Connect  func(ctx context.Context, host string, owner bool) (Session, error)
	Interval time.Duration // between a client's transactions; it waits three times as long before it reconnects
	Timeout  time.Duration // after which a client abandons its session; 0: an hour
	First    int64         // the first ID; positive

	count   atomic.Int64
	cancels []context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	ops     []Op
	lastErr error
}

// Start adds a client that tries the hosts in turn, and keeps each session for as long as it can.
func (l *Loop) Start(ctx context.Context, hosts ...string) {
	ctx, cancel := context.WithCancel(ctx)
	l.cancels = append(l.cancels, cancel)
	l.running.Go(func() {
		for ; ctx.Err() == nil; _ = clock.Sleep(ctx, 3*l.Interval) {
			for _, host := range hosts {
				if err := l.runSession(ctx, host); ctx.Err() == nil {
					l.mu.Lock()
					l.lastErr = err
					l.mu.Unlock()
				}
			}
		}
	})
}

// Stop ends all clients. The history continues with the next Start.
func (l *Loop) Stop() {
	for _, cancel := range l.cancels {
		cancel()
	}
	l.running.Wait()
}

func (l *Loop) runSession(ctx context.Context, host string) error {
	s, err := l.Connect(ctx, host, false)
	if err != nil {
		return err
	}
	defer s.Close()
	for err == nil {
		id := l.First + l.count.Add(1) - 1
		op := NewOp(KindOf(id), id)
		attempt, cancel := context.WithTimeout(ctx, cmp.Or(l.Timeout, time.Hour))
		err = l.Run(attempt, s, &op, 0)
		cancel()
		op.Host = host // hosts may have the same data directory
		l.mu.Lock()
		l.ops = append(l.ops, op)
		l.mu.Unlock()
		err = cmp.Or(err, clock.Sleep(ctx, l.Interval))
	}
	return err
}

// Ops returns the transactions that have ended.
func (l *Loop) Ops() []Op {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.ops)
}

// LastError returns why a client last lost its session or got none.
func (l *Loop) LastError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastErr
}

// CommitsSince returns the acknowledged transactions that began after an instant.
func (l *Loop) CommitsSince(from time.Time) []Op {
	return slices.DeleteFunc(l.Ops(), func(op Op) bool { return !op.IsAcknowledged() || !op.Start.After(from) })
}

// LongestGap returns the longest time without an acknowledgment between an instant and now, and when it began.
func (l *Loop) LongestGap(from time.Time) (longest time.Duration, began time.Time) {
	for _, op := range append(l.CommitsSince(from), Op{End: time.Now()}) {
		if gap := op.End.Sub(from); gap > longest {
			longest, began = gap, from
		}
		from = op.End
	}
	return longest, began
}

// AsOwner calls do with a new session of the owner.
func (l *Loop) AsOwner(ctx context.Context, host string, do func(context.Context, Session) error) error {
	s, err := l.Connect(ctx, host, true)
	if err != nil {
		return err
	}
	defer s.Close()
	return do(ctx, s)
}

// ReadCopies stops the clients and reads the hosts, the first of which is the primary, until they agree or the timeout
// has passed. It returns the last complete reading, and an error only if there was none.
func (l *Loop) ReadCopies(ctx context.Context, timeout time.Duration, hosts ...string) (last []Copy, failure error) {
	l.Stop()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_ = testenv.Poll(ctx, timeout, func() error { // the checker says how the copies differ
		if copies, err := l.readEach(ctx, hosts); err == nil {
			last, failure = copies, nil
		} else if last == nil {
			failure = cmp.Or(failure, err)
		}
		differ := slices.ContainsFunc(last, func(c Copy) bool { return !c.Equal(last[0]) })
		return testenv.Want(failure == nil && !differ, "no equal copies")
	})
	return last, failure
}

// readEach reads the primary last, because a commit that was in flight may still arrive.
func (l *Loop) readEach(ctx context.Context, hosts []string) ([]Copy, error) {
	copies := make([]Copy, len(hosts))
	for i, host := range slices.Backward(hosts) {
		err := l.AsOwner(ctx, host, func(ctx context.Context, s Session) (err error) {
			copies[i], err = l.ReadCopy(ctx, s, l.First)
			return err
		})
		if copies[i].Host = host; err != nil {
			return nil, fmt.Errorf("read the copy on %s: %w", host, err)
		}
	}
	return copies, nil
}
