//go:build linux

package datadir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// clonesSuffix names the file that records clones which have not produced a working mirror yet. It is next to the
// data directory, so that it survives both a clone and an agent restart.
const clonesSuffix = agentfile.Clones

// cloneHistory describes the clones since this host was last a working mirror.
type cloneHistory struct {
	Primary string    `json:"primary"`
	Why     string    `json:"why"`   // why the last clone was needed
	Count   int       `json:"count"` // clones started
	Began   time.Time `json:"began"` // start of the last clone
	Ended   time.Time `json:"ended"` // end of its copy phase
	Trouble string    `json:"trouble,omitempty"`
	// Installed is when the last one took the data directory's place; zero if it did not.
	Installed time.Time `json:"installed,omitzero"`
	// Repaired is when a clone last replaced a copy that did not work. It outlasts the rest by FreshPeriod.
	Repaired time.Time `json:"repaired,omitzero"`
}

// FreshPeriod is how long a complete clone counts as fresh. Whatever keeps a fresh clone from replicating would stop
// the next one too; after that the primary may simply have moved on.
const FreshPeriod = time.Hour

// isFresh reports whether less than FreshPeriod has passed since t. A future time comes from a wrong clock.
func isFresh(t time.Time) bool {
	age := clock.Since(t)
	return age >= 0 && age < FreshPeriod
}

// maxQuietFailures is how many copies may fail before the operator is asked.
const maxQuietFailures = 2

// nextAllowed returns when another clone may start. The second attempt is immediate. Later ones back off for as
// long as the clones have taken, to spare the primary's network and disks.
// A copy that fails at once still costs the primary a checkpoint, so the delay also doubles, up to 17 minutes.
func (c cloneHistory) nextAllowed() time.Time {
	const most, maxDoublings = 24 * time.Hour, 10
	delay := c.Ended.Sub(c.Began) * time.Duration(max(0, c.Count-1))
	if c.Count > maxQuietFailures {
		delay = max(delay, time.Second<<min(c.Count-maxQuietFailures, maxDoublings))
	}
	return c.Ended.Add(min(most, delay))
}

// Clones limits repeated clones from one primary: each finding that the data is unusable causes at most one clone.
type Clones struct {
	Place
	Primary string // its host
	Log     *slog.Logger
	// IsRepair is true if the clone replaces a copy that does not work, and false if the histories call for it.
	IsRepair bool
}

func (c Clones) readHistory() cloneHistory {
	var n cloneHistory
	text, err := os.ReadFile(c.Dir + clonesSuffix)
	if err != nil || json.Unmarshal(text, &n) != nil || n.Primary != c.Primary {
		return cloneHistory{}
	}
	return n
}

func (c Clones) writeHistory(n cloneHistory) {
	if err := c.WriteBeside(clonesSuffix, n); err != nil {
		c.Log.Warn("cannot write the clone history", slog.Any("error", err))
	}
}

// MayRepair reports whether the current incident has had no clone yet. An incident lasts until its clone is a working
// mirror. A copy that fails again soon after a repair continues it, because the fault then comes from the primary's
// data or this host's disk.
func (c Clones) MayRepair() bool {
	n := c.readHistory()
	return n.Installed.IsZero() && !isFresh(n.Repaired)
}

// May returns an error if a clone would only repeat earlier failed ones. It ignores timestamps in the future,
// which mean that the clock was wrong.
func (c Clones) May(why string) error {
	n := c.readHistory()
	if isFresh(n.Installed) && c.hasData() {
		return fmt.Errorf("%w: %s; but this copy is a fresh clone of %s, and another would fail in the same way",
			engine.ErrNeedsClone, why, c.Primary)
	}
	if n.nextAllowed().After(clock.Now()) && !n.Ended.After(clock.Now()) {
		return fmt.Errorf("%w: %s; %d clones of %s have not produced a working mirror (the last: %s), so the next one "+
			"begins after %s", engine.ErrNeedsClone, why, n.Count, c.Primary, cmp.Or(n.Trouble, "no error is known"),
			n.nextAllowed().UTC().Format(time.RFC3339))
	}
	return nil
}

// Begin records the start of a clone. Call ended with the result of the copy.
func (c Clones) Begin(why string) (ended func(error)) {
	began := clock.Now()
	was := c.readHistory()
	n := cloneHistory{
		Primary: c.Primary, Why: why, Count: was.Count + 1, Began: began, Ended: began, Repaired: was.Repaired,
	}
	c.writeHistory(n)
	return func(err error) {
		n.Ended = clock.Now()
		if err != nil {
			n.Trouble = err.Error()
		}
		c.writeHistory(n)
	}
}

// describeFailure returns the error of a copy that has failed. After several, it asks for an operator.
func (c Clones) describeFailure(err error) error {
	if c.readHistory().Count > maxQuietFailures {
		return fmt.Errorf("%w, but the copy keeps failing: %w", engine.ErrNeedsClone, err)
	}
	return err
}

// recordRepair notes that a complete clone has used up its incident's one attempt.
func (c Clones) recordRepair() {
	if n := c.readHistory(); c.IsRepair {
		n.Primary = c.Primary
		n.Repaired = clock.Now()
		c.writeHistory(n)
	}
}

// Installed notes that the clone has taken the data directory's place. Until Forget, May refuses to replace it while it
// is fresh.
func (c Clones) Installed() {
	if n := c.readHistory(); n.Count > 0 {
		n.Installed = clock.Now()
		c.writeHistory(n)
	}
}

// hasData is false once an operator has emptied the data directory.
func (c Clones) hasData() bool {
	entries, _ := os.ReadDir(c.Dir)
	return len(entries) > 0
}

// Trouble records why the last clone is not replicating yet.
func (c Clones) Trouble(err error) {
	if n := c.readHistory(); n.Count > 0 && n.Trouble != err.Error() {
		n.Trouble = err.Error()
		c.writeHistory(n)
	}
}

// Forget deletes the history, except for the time of a recent repair. Call it once this host is a working mirror.
func (c Clones) Forget() {
	if n := c.readHistory(); isFresh(n.Repaired) {
		if n.Count > 0 {
			c.writeHistory(cloneHistory{Primary: c.Primary, Repaired: n.Repaired})
		}
		return
	}
	if err := os.Remove(c.Dir + clonesSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.Log.Warn("cannot remove the clone history", slog.Any("error", err))
	}
}

// Tried reports whether a clone has begun since this host was last a working mirror.
func (c Clones) Tried() bool { return c.readHistory().Count > 0 }

// IsInstalled reports whether the data directory is a clone of this primary that has not replicated yet.
func (c Clones) IsInstalled() bool { return !c.readHistory().Installed.IsZero() }
