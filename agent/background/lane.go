package background

import (
	"context"
	"fmt"
	"sync"
)

// Lane runs file operations one at a time, so that a hung disk costs only one thread, and lets their callers give up.
type Lane struct {
	once sync.Once
	busy chan struct{} // a lock that is held during an operation
}

// Do returns the result of work, or an error as soon as ctx ends. Work that has started then continues, so the caller
// may read what work writes only if Do returns nil.
func (l *Lane) Do(ctx context.Context, work func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	l.once.Do(func() { l.busy = make(chan struct{}, 1) })
	select {
	case l.busy <- struct{}{}:
		done := make(chan error, 1)
		go func() {
			err := work()
			<-l.busy
			done <- err
		}()
		select {
		case err := <-done:
			return err
		case <-ctx.Done():
		}
	case <-ctx.Done():
	}
	return fmt.Errorf("wait for the disk: %w", ctx.Err())
}
