//go:build linux

package copies

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// clonesSuffix names the file beside the data directory that remembers clones which have not yet made a mirror. It
// outlives the agent and what it is about.
const clonesSuffix = ".clones"

// clones is what is known of clones since this host was a mirror last.
type clones struct {
	Primary string    `json:"primary"`
	Why     string    `json:"why"`   // what proved that the last one had to be
	Count   int       `json:"count"` // how many have begun
	Began   time.Time `json:"began"` // the last one
	Ended   time.Time `json:"ended"` // its copying
	Trouble string    `json:"trouble,omitempty"`
	// Installed is when the last one took the data directory's place; zero if it did not.
	Installed time.Time `json:"installed,omitzero"`
}

// FreshPeriod is how long a complete clone counts as fresh. Whatever keeps a fresh clone from replicating would stop
// the next one too; after that the primary may simply have moved on.
const FreshPeriod = time.Hour

// next is when another clone may begin: at once for a second try; after that the primary's network and disks rest for
// as long as the clones have taken them.
func (c clones) next() time.Time {
	const most = 24 * time.Hour
	return c.Ended.Add(min(most, c.Ended.Sub(c.Began)*time.Duration(max(0, c.Count-1))))
}

// Clones remembers the clones of one primary: each proof that data are unusable leads to one clone at most.
type Clones struct {
	Place
	Primary string // its host
	Log     *slog.Logger
}

func (c Clones) read() clones {
	var n clones
	text, err := os.ReadFile(c.Dir + clonesSuffix)
	if err != nil || json.Unmarshal(text, &n) != nil || n.Primary != c.Primary {
		return clones{}
	}
	return n
}

func (c Clones) write(n clones) {
	if err := c.WriteBeside(clonesSuffix, n); err != nil {
		c.Log.Warn("clone not noted beside the data directory", slog.Any("error", err))
	}
}

// May refuses a clone that would only repeat others which came to nothing. A note from the future tells that the clock
// was wrong, and nothing of when the next may begin.
func (c Clones) May(why string) error {
	n := c.read()
	if age := now().Sub(n.Installed); age >= 0 && age < FreshPeriod && c.hasData() {
		return fmt.Errorf("%w: %s; but this copy is a fresh clone of %s, and another would fail in the same way; fix the "+
			"cause, then delete %s to clone again", engine.ErrNeedsClone, why, c.Primary, c.Dir+clonesSuffix)
	}
	if n.next().After(now()) && !n.Ended.After(now()) {
		return fmt.Errorf("%w: %s; %d clones of %s have not made a mirror (the last: %s), so the next one begins after %s; "+
			"delete %s to have it now", engine.ErrNeedsClone, why, n.Count, c.Primary, n.Trouble,
			n.next().UTC().Format(time.RFC3339), c.Dir+clonesSuffix)
	}
	return nil
}

// Begin notes that a clone begins; ended is called with what its copying came to.
func (c Clones) Begin(why string) (ended func(error)) {
	began := now()
	n := clones{Primary: c.Primary, Why: why, Count: c.read().Count + 1, Began: began, Ended: began}
	c.write(n)
	return func(err error) {
		n.Ended = now()
		if err != nil {
			n.Trouble = err.Error()
		}
		c.write(n)
	}
}

// Installed notes that the clone has taken the data directory's place. Until Forget, May refuses to replace it while it
// is fresh.
func (c Clones) Installed() {
	if n := c.read(); n.Count > 0 {
		n.Installed = now()
		c.write(n)
	}
}

// hasData is false once an operator has emptied the data directory.
func (c Clones) hasData() bool {
	entries, _ := os.ReadDir(c.Dir)
	return len(entries) > 0
}

// Trouble remembers why a clone has not become a mirror yet.
func (c Clones) Trouble(err error) {
	if n := c.read(); n.Count > 0 && n.Trouble != err.Error() {
		n.Trouble = err.Error()
		c.write(n)
	}
}

// Forget is called when this host is a mirror.
func (c Clones) Forget() {
	if err := os.Remove(c.Dir + clonesSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.Log.Warn("note of earlier clones not removed", slog.Any("error", err))
	}
}
