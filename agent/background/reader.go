package background

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// readTimeout is far more than reading a small file takes, and a small part of a failover.
	readTimeout = 50 * time.Millisecond
	// firstReadTimeout applies when there is no value to fall back to. It is longer because the caller then fails, and
	// finite because a promotion waits for the operation before it.
	firstReadTimeout = 3 * time.Second
)

// Reader reads files that a connection needs, such as passwords and certificates. They are often on another disk than
// the database, or in a home directory on NFS, and a failover must not wait for that.
type Reader[T any] struct {
	sources sync.Map // *source[T] by key
}

type source[T any] struct {
	lane Lane
	last atomic.Pointer[readResult[T]]
}

// readResult is a value that was read, and the fault of the disk that has prevented reading it again, if any.
type readResult[T any] struct {
	value T
	fault error
}

// Read is ReadContext for a caller without a context.
func (r *Reader[T]) Read(key string, read func() (T, error)) (T, error) {
	return r.ReadContext(context.Background(), key, read) //nolint:forbidigo // ReadContext adds a timeout.
}

// ReadContext returns the result of read or, if that is slow, the previous result for the same key. With an error for
// which IsDiskFault is true, it also returns the previous value. Any other error discards that value. Without one, a
// slow read ends in a timeout and never in the previous error: a file that was missing may exist by now.
//
// Results are shared and kept forever: the caller must not modify them, and must use few keys.
func (r *Reader[T]) ReadContext(ctx context.Context, key string, read func() (T, error)) (T, error) {
	s := r.source(key)
	timeout := firstReadTimeout
	if s.last.Load() != nil {
		timeout = readTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var result readResult[T]
	err := s.lane.Do(ctx, func() error {
		value, err := read()
		switch last := s.last.Load(); {
		case err == nil:
			result.value = value
		case IsDiskFault(err) && last != nil:
			result = readResult[T]{last.value, err}
		default:
			s.last.Store(nil)
			return err
		}
		s.last.Store(&result)
		return nil
	})
	if err == nil {
		return result.value, result.fault
	}
	if last := s.last.Load(); last != nil {
		return last.value, last.fault
	}
	var none T
	return none, err
}

// Last returns the previous value for a key, or the zero value.
func (r *Reader[T]) Last(key string) (value T) {
	if last := r.source(key).last.Load(); last != nil {
		value = last.value
	}
	return value
}

// Set records what the caller has just written. No later Read returns an older value, however slow the disk is.
func (r *Reader[T]) Set(key string, value T) {
	s := new(source[T]) // a read in progress keeps the former source
	s.last.Store(&readResult[T]{value: value})
	r.sources.Store(key, s)
}

func (r *Reader[T]) source(key string) *source[T] {
	stored, _ := r.sources.LoadOrStore(key, new(source[T]))
	s, _ := stored.(*source[T])
	return s
}

// IsDiskFault reports whether a disk, an NFS server or a FUSE daemon has failed a read, which says nothing about the
// file.
func IsDiskFault(err error) bool {
	faults := []error{syscall.EIO, syscall.ESTALE, syscall.ETIMEDOUT, syscall.ENOTCONN}
	failed, ok := errors.AsType[*fs.PathError](err)
	return ok && slices.Contains(faults, failed.Err)
}
