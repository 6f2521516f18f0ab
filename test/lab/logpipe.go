package lab

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// logCopyInterval is the time between two reads of a pipe, which holds 64 kB.
const logCopyInterval = 25 * time.Millisecond

// logPipe stands for the journal: a program writes its log to a named pipe, which the lab copies to the log file.
type logPipe struct {
	path string

	mu      sync.Mutex
	fd      int // does not block; it is open for writing too, so that the pipe outlasts the program
	buffer  [1 << 16]byte
	file    *os.File // nil: closed
	blocked bool
}

func newLogPipe(path, log string) (*logPipe, error) {
	if err := unix.Mkfifo(path, 0o600); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	l := &logPipe{path: path, fd: fd, file: file}
	go func() {
		for l.flush() {
			time.Sleep(logCopyInterval)
		}
	}()
	return l, nil
}

// flush copies what the pipe holds, unless it is blocked. It reports whether the pipe is still open.
func (l *logPipe) flush() bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.flushLocked()
	return l.file != nil
}

func (l *logPipe) flushLocked() {
	for l.file != nil && !l.blocked {
		n, _ := unix.Read(l.fd, l.buffer[:])
		if n <= 0 {
			return
		}
		_, _ = l.file.Write(bytes.ReplaceAll(l.buffer[:n], []byte{0}, nil)) // without the filling of BlockLog
	}
}

func (l *logPipe) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.blocked = false; l.file != nil {
		l.flushLocked()
		_, _, l.file = l.file.Close(), unix.Close(l.fd), nil
	}
}

// BlockLog stops reading the program's log and fills the pipe, so that its next write blocks. It confirms that a
// running process has that pipe as its standard error.
func (s *Surroundings) BlockLog() error {
	l := s.log
	l.mu.Lock()
	defer l.mu.Unlock()
	l.flushLocked()
	l.blocked = true
	for filling := make([]byte, os.Getpagesize()); len(filling) > 0; {
		if _, err := unix.Write(l.fd, filling); errors.Is(err, unix.EAGAIN) {
			filling = filling[:len(filling)/2]
		} else if err != nil {
			return fmt.Errorf("fill the log of %s: %w", s.who.Name, err)
		}
	}
	for _, pid := range s.space.listPIDs() {
		if stderr, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/2", pid)); stderr == l.path {
			return nil
		}
	}
	return fmt.Errorf("no process of %s logs to %s", s.who.Name, l.path)
}

// UnblockLog undoes BlockLog.
func (s *Surroundings) UnblockLog() {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	s.log.blocked = false
}
