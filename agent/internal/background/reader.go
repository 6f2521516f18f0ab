package background

import (
	"sync"
	"sync/atomic"
	"time"
)

// readTimeout is far more than reading a small file takes, and a small part of a failover.
const readTimeout = 50 * time.Millisecond

// Reader reads files that a connection needs, such as passwords and certificates. They are often on another disk than
// the database, or in a home directory on NFS, and a failover must not wait for that.
type Reader[T any] struct {
	sources sync.Map // *source[T] by key
}

type source[T any] struct {
	reading chan struct{} // a lock that is held during a read, so that a hung disk costs only one thread
	last    atomic.Pointer[readResult[T]]
}

type readResult[T any] struct {
	value T
	err   error
}

// Read returns the result of read or, if that is slow, the previous result for the same key. A read is awaited
// only if there is none, or it was an error: a file that was missing may exist by now. Results are shared and kept
// forever: the caller must not modify them, and must use few keys.
func (r *Reader[T]) Read(key string, read func() (T, error)) (T, error) {
	stored, _ := r.sources.LoadOrStore(key, &source[T]{reading: make(chan struct{}, 1)})
	s, _ := stored.(*source[T])
	var timeout <-chan time.Time
	if last := s.last.Load(); last != nil && last.err == nil {
		timeout = time.After(readTimeout)
	}
	select {
	case s.reading <- struct{}{}:
		done := make(chan struct{})
		go func() {
			defer close(done)
			value, err := read()
			s.last.Store(&readResult[T]{value, err})
			<-s.reading
		}()
		select {
		case <-done:
		case <-timeout:
		}
	case <-timeout:
	}
	last := s.last.Load()
	return last.value, last.err
}

// Set records what the caller has just written. No later Read returns an older value, however slow the disk is.
func (r *Reader[T]) Set(key string, value T) {
	s := &source[T]{reading: make(chan struct{}, 1)} // a read in progress keeps the former source
	s.last.Store(&readResult[T]{value: value})
	r.sources.Store(key, s)
}
