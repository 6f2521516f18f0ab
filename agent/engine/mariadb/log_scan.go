//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
)

// logScanTimeout is how long the health check that starts a scan waits for it. A later one picks up the result.
const logScanTimeout = 10 * time.Millisecond

// logContents is what a server would hold after recovery, according to its binlog and relay log.
type logContents struct {
	history binlog.History // nil: unknown
	exact   bool
}

// logScan caches the contents of logs that do not grow. It reads them in the background, because each file may have a
// gigabyte.
type logScan struct {
	mu       sync.Mutex
	underway bool
	stamp    string // of the files that contents describes
	contents logContents
}

// read returns the contents if they are known for the present files, and otherwise starts a scan. tables is the
// history that a running server has reported, or nil.
func (l *logScan) read(ctx context.Context, e *Engine, was instance.Meta, tables binlog.History) logContents {
	stamp := stampLogs(was) + tables.String()
	if done := l.start(ctx, e, stamp, func() logContents { return e.scanLogs(was, tables) }); done != nil {
		select {
		case <-done:
		case <-time.After(logScanTimeout):
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stamp != stamp {
		return logContents{}
	}
	return l.contents
}

// start returns a channel that is closed at the end of the scan, or nil if none was started.
func (l *logScan) start(ctx context.Context, e *Engine, stamp string, scan func() logContents) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.underway || l.stamp == stamp {
		return nil
	}
	done := make(chan struct{})
	l.underway = e.tasks.Go(ctx, nil, func(context.Context) {
		defer close(done)
		contents := scan()
		l.mu.Lock()
		defer l.mu.Unlock()
		l.underway = false
		l.stamp = stamp
		l.contents = contents
	})
	return done
}

// stampLogs returns a text that changes when the metadata or a log does.
func stampLogs(was instance.Meta) string {
	return fmt.Sprint(was, stampLog(was.Binlog), stampLog(was.Relay))
}

func stampLog(base string) string {
	files, err := binlog.Files(base)
	if err != nil || len(files) == 0 {
		return ""
	}
	last, err := os.Stat(files[len(files)-1])
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(len(files), last.Name(), last.Size(), last.ModTime())
}

// scanLogs reads the relay log, and also the binlog unless tables is known.
func (e *Engine) scanLogs(was instance.Meta, tables binlog.History) logContents {
	exact := was.Role != ""
	if tables == nil {
		files, errList := binlog.Files(was.Binlog)
		logged, flushed, err := binlog.ReadHistory(files)
		if errList != nil || err != nil || len(logged) == 0 {
			return logContents{}
		}
		if e.rebootedUnsynced(was) && !binlog.WasClosed(was.Binlog) {
			// The tables may lack the end of the binlog, and salvageRelayLog recovers only the relay log.
			received, _ := readReceived(was, logged)
			return logContents{history: flushed.Merge(received)}
		}
		// The binlog omits what a filter has skipped.
		tables = logged
		exact = exact && was.Filtered == ""
	}
	if was.WroteLast() {
		return logContents{history: tables, exact: exact && !was.Behind}
	}
	received, ok := readReceived(was, tables)
	return logContents{history: tables.Merge(received), exact: exact && ok}
}

// readReceived returns the transactions in the relay log, unless it is unreadable or does not continue the tables.
// ok is true if a promotion would recover exactly those.
func readReceived(was instance.Meta, tables binlog.History) (received binlog.History, ok bool) {
	files, errList := binlog.Files(was.Relay)
	relay, err := binlog.ReadRelay(files, tables.End())
	// After a power loss, a relay log that ends before the binlog is out of order too, but can be salvaged.
	if errList != nil || (err != nil && !errors.Is(err, binlog.ErrOutOfOrder)) || was.Relay == "" {
		return nil, false
	}
	return relay.History, err == nil
}
