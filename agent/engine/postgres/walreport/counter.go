//go:build linux

package walreport

import (
	"cmp"
	"encoding/json"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const (
	// stallDelay is how long WAL may stay unconfirmed before commits count as stuck. It is below usual query timeouts.
	stallDelay = 300 * time.Millisecond
	// maxUnsaved is how many bytes of the log a restarted agent may have to read again.
	maxUnsaved = 16 << 20
)

// CancelTally is a number of canceled waits. The zero value means that there was none.
type CancelTally struct {
	Count int64 `json:"count"`
	// Unknown explains why there may have been more.
	Unknown string `json:"unknown,omitempty"`
}

func (t CancelTally) plus(other CancelTally) CancelTally {
	return CancelTally{Count: t.Count + other.Count, Unknown: cmp.Or(t.Unknown, other.Unknown)}
}

// record is the counter's state for one run of the server, and the format of its file.
type record struct {
	Run  string `json:"run"`
	Boot string `json:"boot"`
	Log  cursor `json:"log"`
	// The commits of Older end at or before OlderEnd. For those of Recent no such LSN is known yet.
	Recent   CancelTally `json:"recent"`
	Older    CancelTally `json:"older"`
	OlderEnd pgwal.LSN   `json:"older_end"`
	// NeedsLog is set while commits are stuck or no agent runs. The count is then unknown without the rest of the log.
	NeedsLog bool `json:"needs_log"`
	// Finished is set once the log was read after the server's exit.
	Finished bool `json:"finished"`
}

// CancelCounter follows one instance. It is safe for concurrent use. All methods but Unconfirmed and SetSuppression may
// wait for a disk.
type CancelCounter struct {
	File    string // in the state directory; "": nothing is saved
	DataDir string
	Boot    string // the kernel's boot ID

	unconfirmed  atomic.Int64
	suppression  atomic.Pointer[string]
	translations atomic.Pointer[translations] // nil until LoadTranslations has succeeded

	mu           sync.Mutex
	loaded       bool
	state, saved record
	beganAt      time.Time    // when this agent began to count the run
	readAt       time.Time    // when the log was last read
	goal         CancelSample // the oldest sample whose WAL the mirror has not confirmed
}

// CancelSample is one health check of a primary.
type CancelSample struct {
	Run                string
	PID                int
	At                 time.Time // before the query
	Flushed, Confirmed pgwal.LSN
	Released           bool // commits do not wait
}

// Unconfirmed returns how many commits with a canceled wait the mirror is not known to have.
func (c *CancelCounter) Unconfirmed() int64 { return c.unconfirmed.Load() }

// SetSuppression records the result of [FindCancelSuppression].
func (c *CancelCounter) SetSuppression(why string) { c.suppression.Store(&why) }

// update changes the state, and saves it durably unless only the cursor has moved a little.
func (c *CancelCounter) update(change func(*record)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.loaded {
		if text, err := os.ReadFile(c.File); err != nil || json.Unmarshal(text, &c.state) != nil {
			c.state = record{} // Without a run, the count is unknown.
		}
		c.loaded = true
		c.saved = c.state
	}
	change(&c.state)
	c.unconfirmed.Store(c.state.Recent.Count + c.state.Older.Count)
	unmoved := c.state
	unmoved.Log.Offset = c.saved.Log.Offset
	unmoved.Log.Fingerprint = c.saved.Log.Fingerprint
	if c.File == "" || (unmoved == c.saved && c.state.Log.Offset-c.saved.Log.Offset < maxUnsaved) {
		return nil
	}
	text, err := json.Marshal(c.state)
	if err == nil {
		err = filesys.Replace(c.File, append(text, '\n'), true)
	}
	if err != nil {
		c.saved = record{}
		return errors.Join(err, filesys.Remove(c.File)) // An outdated count is worse than none.
	}
	c.saved = c.state
	return nil
}

// Begin makes sure that the waits of this run are counted from now on.
func (c *CancelCounter) Begin(run string, pid int) error {
	return c.update(func(r *record) {
		if r.Run != run {
			c.beginLocked(run, pid)
		}
		c.readAt = clock.Now()
	})
}

func (c *CancelCounter) beginLocked(run string, pid int) {
	c.finishLocked()
	r := &c.state
	// The commits of the previous run still wait for the mirror.
	*r = record{Run: run, Boot: c.Boot, Recent: CancelTally{Count: r.Recent.Count + r.Older.Count}}
	if err := r.Log.seekEnd(findLog(c.DataDir, pid)); err != nil {
		r.Recent.Unknown = err.Error()
	}
	c.goal = CancelSample{}
	c.beganAt = clock.Now()
	c.readAt = clock.Now()
}

// Observe reads what the primary has logged, and forgets the waits whose commits the mirror has confirmed.
func (c *CancelCounter) Observe(s CancelSample) error {
	return c.update(func(r *record) {
		switch {
		case s.At.Before(c.readAt), r.Run == s.Run && r.Finished:
			return // The sample's LSN may be before a commit that was counted.
		case s.Released:
			*r = record{} // Every commit is acknowledged without the mirror, and the agent cancels waits itself.
			return
		case r.Run != s.Run:
			c.beginLocked(s.Run, s.PID)
			r.Recent.Unknown = "the agent had not begun to read the server log"
			return
		}
		found := c.readLocked(findLog(c.DataDir, s.PID))
		if found.Unknown != "" {
			r.Recent.Unknown = "" // It stays in Recent, so that a lasting cause does not rewrite the file all the time.
		}
		r.confirm(s)
		r.Recent = r.Recent.plus(found)
		if s.Confirmed >= c.goal.Flushed {
			c.goal = s
		}
		r.NeedsLog = s.At.Sub(c.goal.At) >= stallDelay
	})
}

// confirm applies a sample that was taken after the log was last read. A commit is flushed before it waits.
func (r *record) confirm(s CancelSample) {
	if s.Confirmed >= r.OlderEnd {
		r.Older = r.Recent
		r.OlderEnd = s.Flushed
		r.Recent = CancelTally{}
	}
	if s.Confirmed >= r.OlderEnd || r.Older == (CancelTally{}) {
		r.Older = CancelTally{}
		r.OlderEnd = 0
	}
}

// readLocked counts the new lines. path is the server's current log, or "" if it has not changed.
func (c *CancelCounter) readLocked(path string) (found CancelTally) {
	log := &c.state.Log
	path = cmp.Or(path, log.Path)
	var err error
	found.Count, err = log.read(c.translations.Load())
	if errors.Is(err, errTruncated) && c.state.Boot != c.Boot {
		err = nil // A power cut takes the end of the log with it, but the saved count stands for that part.
	}
	if err == nil && path != log.Path {
		err = errors.New("the server log was rotated")
	}
	if err != nil {
		found.Unknown = cmp.Or(log.seekEnd(path), err).Error()
	}
	if why := c.suppression.Load(); why != nil {
		found.Unknown = cmp.Or(*why, found.Unknown)
	}
	c.readAt = clock.Now()
	return found
}

// Finish reads the rest of the log, if the counted server had exited at the given time.
func (c *CancelCounter) Finish(at time.Time) error {
	return c.update(func(*record) {
		if !at.Before(c.beganAt) {
			c.finishLocked()
		}
	})
}

func (c *CancelCounter) finishLocked() {
	r := &c.state
	if r.Run == "" || r.Finished {
		return
	}
	found := c.readLocked(collectorLog(c.DataDir))
	if r.Boot != c.Boot && r.NeedsLog && !r.Log.Stopping {
		found.Unknown = "the host went down before the end of the server log was read"
	}
	r.Recent = r.Recent.plus(found)
	r.Finished = true
}

// After returns the canceled waits of a former primary whose commits may end after an LSN.
func (c *CancelCounter) After(common pgwal.LSN) (t CancelTally) {
	_ = c.update(func(r *record) { // The result does not depend on the file being written.
		c.finishLocked()
		if t = r.Recent; r.OlderEnd > common {
			t = t.plus(r.Older)
		}
		if r.Run == "" {
			t.Unknown = "the agent has no record of them"
		}
	})
	return t
}

// Reset forgets the count once the instance has rejoined as a standby.
func (c *CancelCounter) Reset() error { return c.update(func(r *record) { *r = record{} }) }

// Suspend records that the log is not read until the next Observe. An unused counter leaves the file alone.
func (c *CancelCounter) Suspend() error {
	c.mu.Lock()
	used := c.loaded
	c.mu.Unlock()
	if !used {
		return nil
	}
	return c.update(func(r *record) {
		r.NeedsLog = r.Run != ""
		c.readAt = clock.Now()
	})
}
