package check

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/witnessd/witnessd/test/workload"
)

// History is everything that a run is judged by. All times are those of the machine that runs the lab.
type History struct {
	Engine string `json:"engine"`
	// First is the first ID of this run, and Earlier the number of transactions that the database held before it.
	First   int64 `json:"first"`
	Earlier int64 `json:"earlier,omitempty"`
	// Primaries lists the first primary and every promoted host, in order; nil: the lab does not know them.
	Primaries []string `json:"primaries,omitempty"`
	// SlowLinks is set if responses may be delayed on their way to the clients.
	SlowLinks bool `json:"slow_links,omitempty"`
	// OldClone is set if release 0.3.0 has cloned MariaDB under load. The manual says that sequences can then repeat.
	OldClone bool `json:"old_clone,omitempty"`
	// BinlogSuspect is set if the operator has seen the warning binlog_suspect while the pair settled.
	BinlogSuspect bool `json:"binlog_suspect,omitempty"`
	// Reclones are the times at which the operator had replaced all standbys because of binlog_suspect.
	Reclones []time.Time `json:"reclones,omitempty"`

	// AgentOutages are the periods in which a canceled commit may be acknowledged, because an agent was not running.
	AgentOutages []Permit `json:"agent_outages,omitempty"`

	Permits []Permit     `json:"permits,omitempty"`
	Losses  []StatedLoss `json:"losses,omitempty"`
	Saves   []Save       `json:"saves,omitempty"`
	Lags    []StatedLag  `json:"lags,omitempty"` // in the order of At
	Claims  []Claim      `json:"claims,omitempty"`
	// Incident is set if the run has damaged a standby or changed a host's setting.
	Incident *Incident `json:"incident,omitempty"`
	// DoubleLoss is set if the run has lost the leader and the primary while their surroundings were impaired.
	DoubleLoss *DoubleLoss `json:"double_loss,omitempty"`
	// Findings are those of the lab or the scenario itself, such as an unexpected exit or a wrong decision.
	Findings []Finding `json:"findings,omitempty"`

	// Unreadable is why a copy could not be read.
	Unreadable string `json:"unreadable,omitempty"`
	// Copies were read after the clients had stopped. The first is the primary's; without that, there are none.
	Copies []workload.Copy `json:"copies,omitempty"`
	Ops    []workload.Op   `json:"-"`
}

// Permit is a period in which an action has waived a guarantee, as the manual says that it does. The commits that were
// acknowledged in it may be lost, if the product states the loss.
type Permit struct {
	Why   string    `json:"why"`
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
	// Primary is the new primary, if the period ends with a change of primary.
	Primary string `json:"primary,omitempty"`
	// Unstated is set if the product cannot know of the loss, as when the only copy is destroyed.
	Unstated bool `json:"unstated,omitempty"`
	// StaleReads is set if the primary may have opened on older data.
	StaleReads bool `json:"stale_reads,omitempty"`
}

func (p Permit) covers(op workload.Op) bool {
	return !op.End.Before(p.From) && !op.Start.After(p.Until)
}

// StatedLoss is the loss that the witness has recorded for a change of primary or an outage.
type StatedLoss struct {
	At      time.Time     `json:"at"`
	Primary string        `json:"primary,omitempty"` // at that time
	Span    time.Duration `json:"span,omitempty"`    // of the lost commits, at most
	Unknown bool          `json:"unknown,omitempty"`
}

// Save is a host's report that a rejoin has saved commits which the primary lacks.
type Save struct {
	At      time.Time `json:"at"`
	Host    string    `json:"host"`
	Commits int       `json:"commits"` // negative: unknown
}

// StatedLag is a standby's promise that from At on its readers see every commit that was acknowledged before Has.
type StatedLag struct {
	Host string    `json:"host"`
	At   time.Time `json:"at"`
	Has  time.Time `json:"has"`
}

// Claim is a "ready" or "safe" that was put to the test.
type Claim struct {
	Text string `json:"text"`
	// From is when the host was lost, and Until when it came back or the next action began.
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
	// Limit is how soon writes must resume.
	Limit time.Duration `json:"limit"`
}

// Add records a finding of the lab or the scenario.
func (h *History) Add(class Class, format string, args ...any) {
	h.Findings = append(h.Findings, Finding{class, fmt.Sprintf(format, args...)})
}

// Write saves the history as JSON lines: the first has everything but the transactions, which follow.
func (h *History) Write(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return fmt.Errorf("save the history: %w", err)
	}
	w := bufio.NewWriter(f)
	lines := json.NewEncoder(w)
	err = lines.Encode(savedHeader{h, len(h.Ops)})
	for i := 0; err == nil && i < len(h.Ops); i++ {
		err = lines.Encode(h.Ops[i])
	}
	return errors.Join(err, w.Flush(), f.Close())
}

// savedHeader has the number of transactions, so that a truncated file is not judged.
type savedHeader struct {
	*History
	Count int `json:"transactions"`
}

// Read returns a saved history.
func Read(path string) (*History, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the history: %w", err)
	}
	defer f.Close()
	lines, header := json.NewDecoder(f), savedHeader{History: &History{}}
	for err = lines.Decode(&header); err == nil && len(header.Ops) < header.Count; {
		var op workload.Op
		err = lines.Decode(&op)
		header.Ops = append(header.Ops, op)
	}
	if err != nil {
		return nil, fmt.Errorf("read the history %s, line %d: %w", path, 1+len(header.Ops), err)
	}
	return header.History, nil
}
