package mirroring

import (
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// maxProofAge is how old the last poll may be at a primary's exit to prove that nothing was lost: two poll
// intervals plus the duration of one poll.
const maxProofAge = 500 * time.Millisecond

// exitRecord records whether a primary may have acknowledged commits that the mirror lacks before its process
// exited.
type exitRecord struct {
	Proven bool   `json:"proven"` // no such commit exists
	Why    string `json:"why"`
	// Sequences are the role_sequence, by guid, of each session that was principal when the process exited and has
	// not been a connected mirror since.
	Sequences map[string]int32 `json:"role_sequences"`
	// Ends holds each database's end-of-log LSN at the last poll, as numeric(25,0).
	Ends map[string]string `json:"end_of_log"`
}

// pollSummary is the part of the last snapshot that is needed when the process exits.
type pollSummary struct {
	began  time.Time
	run    string
	unit   []database
	unsafe []string // databases of which the mirror may lack something
	ends   sqlserver.Vector
	seqs   map[string]int32
	// joined is when each session was last seen in this run with this host as its connected mirror, by guid.
	joined map[string]time.Time
}

// summarizePoll summarizes a snapshot. before is the previous summary.
func summarizePoll(l snapshot, before pollSummary) pollSummary {
	s := pollSummary{
		began: l.began, run: l.run, unit: l.unit,
		ends: l.endLSNs(), seqs: map[string]int32{}, joined: map[string]time.Time{},
	}
	for _, d := range l.unit {
		if isConnectedMirror(d) {
			s.joined[d.GUID] = l.began
		} else if at, ok := before.joined[d.GUID]; ok && before.run == l.run {
			s.joined[d.GUID] = at
		}
		// A mirror acknowledges no commits.
		if !d.isMirror() && (!d.isPrincipal() || !d.isSynchronous() || d.unobserved) {
			s.unsafe = append(s.unsafe, strings.TrimSpace(d.Database+" "+d.Role+" "+d.State))
		}
		if d.isPrincipal() {
			s.seqs[d.GUID] = d.RoleSequence
		}
	}
	return s
}

// newExitRecord evaluates an exit that came age after the last poll. A poll older than fresh proves nothing.
func newExitRecord(s pollSummary, age, fresh time.Duration) exitRecord {
	e := exitRecord{Sequences: maps.Clone(s.seqs), Ends: map[string]string{}}
	for name, lsn := range s.ends {
		e.Ends[name] = lsn.Decimal()
	}
	switch {
	case s.began.IsZero():
		e.Why = "the agent had not polled the instance before it exited"
	case age > fresh:
		e.Why = fmt.Sprintf("the last health check was %v before the exit", age.Round(time.Millisecond))
	case len(s.unsafe) > 0:
		e.Why = "the mirror was not synchronized: " + joinNames(s.unsafe)
	default:
		e.Proven = true
		e.Why = fmt.Sprintf("every principal was SYNCHRONIZED %v before the exit", age.Round(time.Millisecond))
	}
	return e
}

// roundTrip is by how much the role sequence rises if this host loses the role, regains it and loses it again.
const roundTrip = 3

// covers reports whether a suspended session lost its principal's role with this exit, and has not had it since.
// Microsoft documents that a forced service raises the role sequence by one, but nothing here depends on that.
func (e *exitRecord) covers(d database) bool {
	if e == nil {
		return false
	}
	was, ok := e.Sequences[d.GUID]
	return ok && d.isMirror() && d.RoleSequence >= was && d.RoleSequence < was+roundTrip
}

// forgetJoined drops the sessions that have rejoined, and reports whether there were any. If one of them is suspended
// later, that has another cause.
func (e *exitRecord) forgetJoined(l snapshot) bool {
	if e == nil {
		return false
	}
	before := len(e.Sequences)
	for _, d := range l.unit {
		if isConnectedMirror(d) {
			delete(e.Sequences, d.GUID)
		}
	}
	return len(e.Sequences) < before
}

// manualResumeReason returns why a suspended session needs an operator, with instructions, or "" if the agent may
// resume it.
func manualResumeReason(d database, e *exitRecord) string {
	resume := alterStatements([]string{d.Database}, "PARTNER RESUME")
	switch {
	case !e.covers(d):
		return fmt.Sprintf("%s is SUSPENDED, and not by a failover of this pair that this host knows of: find the cause "+
			"in the error log (a full disk, a redo error, a manual SUSPEND), then run %s on the principal",
			d.Database, resume)
	case e.Proven:
		return ""
	}
	return fmt.Sprintf("%s is SUSPENDED after a forced service, and this host may have commits that the new "+
		"principal lacks (%s; its transaction log ended at LSN %s or later). %s on the principal discards them. To "+
		"save them first, remove mirroring from this database here (SET PARTNER OFF), recover it under another name "+
		"and compare",
		d.Database, e.Why, orUnknown(e.Ends[d.Database]), resume)
}

func orUnknown(text string) string {
	if text == "" || text == "0" {
		return "unknown"
	}
	return text
}
