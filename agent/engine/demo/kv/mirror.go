package kv

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// The replication protocol. A mirror dials its primary and sends "MIRROR name system end digest". The primary
// responds with "STREAM system end" followed by its log from the mirror's end, with COPY if the mirror's log is
// not a prefix of its own, or with ERR. The mirror acknowledges each flush with a line that holds the offset.
// A replica sends REPLICA instead of MIRROR, and its acknowledgments are ignored.
const (
	helloVerb   = "MIRROR"
	replicaVerb = "REPLICA"
	helloFormat = "%q %q %d %q"
	streamVerb  = "STREAM"
	copyVerb    = "COPY"
)

// mirror is a connected mirror.
type mirror struct{ end int64 }

// serveMirror streams the log to a mirror until the connection closes.
func (s *server) serveMirror(conn net.Conn, lines *bufio.Scanner, hello string, async bool) error {
	var name, system, digest string
	m := &mirror{}
	if _, err := fmt.Sscanf(hello, helloFormat, &name, &system, &m.end, &digest); err != nil {
		return fmt.Errorf("invalid mirror handshake %q: %w", hello, err)
	}
	s.mu.Lock()
	log := s.log
	primary := s.primary
	end := int64(0)
	if primary {
		end = log.end
	}
	s.mu.Unlock()
	if !primary {
		_, err := io.WriteString(conn, "ERR this is no primary\n")
		return err
	}
	if own, err := log.hashPrefix(min(m.end, end)); err != nil {
		return err
	} else if m.end > end || digest != own {
		_, err := fmt.Fprintf(conn, "%s %q %d\n", copyVerb, log.system, end)
		return err
	}
	if async {
		if err := s.enableCommitTimes(); err != nil {
			return err
		}
	}
	if _, err := fmt.Fprintf(conn, "%s %q %d\n", streamVerb, log.system, end); err != nil {
		return err
	}
	sent := m.end
	if !async {
		s.updateState(func() { s.mirrors[name] = m })
	}
	ctx, gone := context.WithCancelCause(s.ctx)
	defer gone(nil)
	go func() {
		s.readAcks(name, m, lines)
		gone(errors.New("the mirror closed the connection"))
	}()
	for {
		err := s.waitUntil(ctx, func() bool { end = log.end; return end > sent })
		if err == nil {
			_, err = io.Copy(conn, io.NewSectionReader(log.file, sent, end-sent))
		}
		if err != nil {
			return err
		}
		sent = end
	}
}

// readAcks records a mirror's acknowledgments until it disconnects.
func (s *server) readAcks(name string, m *mirror, lines *bufio.Scanner) {
	for lines.Scan() {
		n, err := strconv.ParseInt(lines.Text(), 10, 64)
		if err != nil {
			break
		}
		s.updateState(func() { m.end = n })
	}
	s.updateState(func() {
		if s.mirrors[name] == m { // it has not reconnected since
			delete(s.mirrors, name)
		}
	})
}

// Upstream is a mirror's replication status.
type Upstream struct {
	Address  string
	Receiver string
	Follows  bool  // streaming and caught up
	Done     int64 // progress of a copy, in bytes
	Total    int64
	Why      string // why it is not streaming
	// Foreign and NeedsCopy are permanent failures.
	Foreign   bool
	NeedsCopy bool
	// Async and Delay are as in the [Order].
	Async bool
	Delay time.Duration
}

// errPermanent marks an error that a retry cannot fix.
var errPermanent = errors.New("not retrying")

// retryDelay is the wait before a mirror reconnects.
const retryDelay = 100 * time.Millisecond

// followUpstream replicates from the upstream and reconnects after errors.
func (s *server) followUpstream(ctx context.Context, o Order) {
	fullCopy := o.Reclone
	for ctx.Err() == nil {
		err := s.connectUpstream(ctx, o, &fullCopy)
		s.updateState(func() {
			s.upstream.Follows = false
			if err != nil {
				s.upstream.Why = err.Error()
			}
		})
		if errors.Is(err, errPermanent) {
			return
		}
		if err != nil {
			select {
			case <-time.After(retryDelay):
			case <-ctx.Done():
			}
		}
	}
}

// connectUpstream replicates until the connection closes. It returns nil to request an immediate reconnect.
func (s *server) connectUpstream(ctx context.Context, o Order, fullCopy *bool) error {
	conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", o.Address)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	s.mu.Lock()
	log := s.log // on a mirror, only this goroutine writes to the log
	s.mu.Unlock()
	if log == nil || *fullCopy {
		log = &changeLog{}
	}
	if err := sendHello(conn, o, log); err != nil {
		return err
	}
	in := bufio.NewReader(conn)
	answer, err := in.ReadString('\n')
	if err != nil {
		return err
	}
	verb, rest, _ := strings.Cut(answer, " ")
	var system string
	var total int64
	if _, err := fmt.Sscanf(rest, "%q %d", &system, &total); err != nil {
		return fmt.Errorf("the upstream responded: %s", strings.TrimSpace(answer))
	}
	if (o.System != "" && system != o.System) || (log.system != "" && system != log.system) {
		s.updateState(func() { s.upstream.Foreign = true })
		return fmt.Errorf("database %s is at %s: %w: %w", system, o.Address, ErrForeign, errPermanent)
	}
	if verb == copyVerb {
		if !o.Copy {
			s.updateState(func() { s.upstream.NeedsCopy = true })
			return fmt.Errorf("a full copy (%d bytes) from %s is required but not allowed: %w", total, o.Address,
				errPermanent)
		}
		*fullCopy = true
		return nil
	}
	if log.end == 0 {
		if log, err = s.beginCopy(o.Keep); err != nil {
			return err
		}
		defer func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.log != log {
				_ = log.file.Close()
			}
		}()
	}
	*fullCopy = false
	return s.receiveLog(conn, in, log, total)
}

// sendHello asks the upstream for what follows the log.
func sendHello(conn net.Conn, o Order, log *changeLog) error {
	digest, err := log.hashPrefix(log.end)
	if err != nil {
		return err
	}
	verb := helloVerb
	if o.Async {
		verb = replicaVerb
	}
	_, err = fmt.Fprintf(conn, "%s "+helloFormat+"\n", verb, o.Receiver, log.system, log.end, digest)
	return err
}

// beginCopy removes or renames the log before a full copy. The server has no data until the copy is complete,
// even after a crash.
func (s *server) beginCopy(keep bool) (*changeLog, error) {
	path := filepath.Join(s.Dir, copyFile)
	old := filepath.Join(s.Dir, logFile)
	log, err := openLog(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return nil, err
	}
	s.updateState(func() {
		if s.log == nil {
			return
		}
		timeline := s.log.timeline
		end := s.log.end
		err = s.log.file.Close()
		s.log = nil
		if keep {
			name := fmt.Sprintf("%s%d-%d.log", asidePrefix, timeline, end)
			s.aside = filepath.Join(s.Dir, name)
			err = errors.Join(err, os.Rename(old, s.aside))
		} else {
			err = errors.Join(err, os.Remove(old))
		}
	})
	if err = errors.Join(err, filesys.SyncDir(s.Dir)); err != nil {
		return nil, errors.Join(err, log.file.Close())
	}
	return log, nil
}

// finishCopyLocked makes a complete copy the log, and counts the commits that only the replaced log has.
func (s *server) finishCopyLocked(log *changeLog) error {
	path := filepath.Join(s.Dir, logFile)
	err := errors.Join(os.Rename(filepath.Join(s.Dir, copyFile), path), filesys.SyncDir(s.Dir))
	if err == nil && s.aside != "" {
		s.saved, err = compareLogs(s.aside, path)
	}
	s.log = log
	s.aside = ""
	return err
}

// receiveLog flushes, applies and acknowledges complete lines until the connection closes.
func (s *server) receiveLog(conn net.Conn, in io.Reader, log *changeLog, total int64) error {
	var waiting []byte
	buffer := make([]byte, 256<<10)
	for {
		var err error
		s.updateState(func() {
			if whole := bytes.LastIndexByte(waiting, '\n') + 1; whole > 0 {
				err = s.writeLogLocked(log, waiting[:whole])
				waiting = bytes.Clone(waiting[whole:])
			}
			if err == nil && s.log == nil && log.end >= total {
				err = s.finishCopyLocked(log)
			}
			s.upstream.Done = log.end
			s.upstream.Total = total
			s.upstream.Follows = s.log != nil && log.end >= total
		})
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintf(conn, "%d\n", log.end); err != nil {
			return err
		}
		n, err := in.Read(buffer)
		if err != nil {
			return err
		}
		waiting = append(waiting, buffer[:n]...)
	}
}
