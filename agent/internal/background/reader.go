package background

import (
	"context"
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"
)

// readTimeout is far more than reading a small file takes, and a small part of a failover.
const readTimeout = 50 * time.Millisecond

// Reader reads files that a connection needs, such as passwords and certificates. They are often on another disk than
// the database, or in a home directory on NFS, and a failover must not depend on that.
type Reader[T any] struct {
	sources sync.Map // *source[T] by key
}

type source[T any] struct {
	lane Lane
	last atomic.Pointer[T] // the result of the last successful read
}

// Read is ReadContext without a limit on the first read.
func (r *Reader[T]) Read(key string, read func() (T, error)) (T, error) {
	return r.ReadContext(context.Background(), key, read)
}

// ReadContext returns the result of read or, if the disk is slow or faulty, the last successful result for the same
// key. Without one, it waits until ctx ends. Results are shared and kept forever: the caller must not modify them, and
// must use few keys.
func (r *Reader[T]) ReadContext(ctx context.Context, key string, read func() (T, error)) (T, error) {
	s := r.source(key)
	if s.last.Load() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, readTimeout)
		defer cancel()
	}
	err := s.lane.Do(ctx, func() error {
		value, err := read()
		if err == nil {
			s.last.Store(&value)
		}
		return err
	})
	if last := s.last.Load(); last != nil && (err == nil || ctx.Err() != nil || IsDiskFault(err)) {
		return *last, nil
	}
	var none T
	return none, err
}

// Last returns the last successful result for a key, or the zero value.
func (r *Reader[T]) Last(key string) (value T) {
	if last := r.source(key).last.Load(); last != nil {
		value = *last
	}
	return value
}

// Set records what the caller has just written. No later Read returns an older value, however slow the disk is.
func (r *Reader[T]) Set(key string, value T) {
	s := new(source[T]) // a read in progress keeps the former source
	s.last.Store(&value)
	r.sources.Store(key, s)
}

func (r *Reader[T]) source(key string) *source[T] {
	stored, _ := r.sources.LoadOrStore(key, new(source[T]))
	s, _ := stored.(*source[T])
	return s
}

// IsDiskFault reports whether a read failed without learning anything about the file. A missing or forbidden file is an
// answer, which the user must hear of.
func IsDiskFault(err error) bool {
	_, isRead := errors.AsType[*fs.PathError](err)
	return isRead && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission)
}
