//go:build linux

package walreport

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/discard"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/canceled"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgwal"
)

// Before a rejoin discards diverged WAL, it saves and summarizes it. After a forced failover, or the loss of an exposed
// primary, that WAL may hold the only copy of acknowledged transactions. A rewind saves the segments; a clone saves the
// whole directory.

// Limits and file names of a report on discarded WAL.
const (
	// DumpTimeout bounds pg_waldump, during which the pair has no mirror.
	DumpTimeout = 10 * time.Second
	tailListed  = 1000 // transactions in the summary
	tailShown   = 50   // transactions in the text
	SummaryFile = "summary.json"
	ReadmeFile  = "README.txt"
)

// Divergence is the part of this host's WAL that the primary lacks.
type Divergence struct {
	pgwal.Relation
	Own         pgwal.History
	SegmentSize uint64
	// Unverified is set if only the timeline histories were compared, and not the WAL before Common.
	Unverified bool
	// WaitingLimit is how many commits in it can have been waiting for the primary; 0: any may have been acknowledged.
	WaitingLimit int
	// Canceled counts the commits in it that stopped waiting.
	Canceled canceled.Tally
}

// AllWaited reports whether every commit in the summary was still waiting for the mirror. More commits than sessions
// show that some session has switched synchronous_commit off for itself.
func (l Divergence) AllWaited(s Summary) bool {
	return l.WaitingLimit > 0 && s.Committed <= l.WaitingLimit && s.Incomplete == "" && l.Canceled == canceled.Tally{}
}

// TailText returns the instructions for reading the WAL that a rewind has saved.
func (l Divergence) TailText(binDir string) string {
	var commands strings.Builder
	for _, part := range l.Spans() {
		fmt.Fprintf(&commands, "    %s/pg_waldump --path=pg_wal --timeline=%d --start=%v --end=%v\n",
			binDir, part.Timeline, part.Begin, part.End)
	}
	return fmt.Sprintf(tailText, &commands)
}

// Spans returns the local WAL after the point of divergence, by timeline.
func (l Divergence) Spans() []pgwal.Span {
	var parts []pgwal.Span
	for _, s := range l.Own {
		s.Begin = max(s.Begin, l.Common.At)
		if s.Begin < s.End {
			parts = append(parts, s)
		}
	}
	return parts
}

// FromBegin extends the divergence to the start of its timeline, for when the exact LSN is unknown.
func (l *Divergence) FromBegin() {
	from := l.Own.Before(l.Common.At)
	l.ExtendTo(pgwal.Point{Timeline: from.Timeline, At: from.Begin})
}

// ExtendTo moves the divergence back to an earlier point, after which any commit may have been acknowledged.
func (l *Divergence) ExtendTo(common pgwal.Point) {
	l.Common, l.Discard = common, uint64(l.Own.End().At-common.At)
	l.Diverged, l.WaitingLimit = true, 0
}

// Discarded is one line of the record of discarded WAL, and the header of a summary.
type Discarded struct {
	Time     string `json:"time"`
	From     string `json:"from"`
	To       string `json:"to"`
	Timeline uint32 `json:"timeline"`
	Bytes    uint64 `json:"bytes"`
	Primary  string `json:"primary"`
	// Directory holds the saved data; "" if nothing was saved.
	Directory string `json:"directory,omitempty"`
	// Committed and Unfinished count transactions. Neither includes rollbacks.
	Committed  int    `json:"committed"`
	Unfinished int    `json:"unfinished"`
	Incomplete string `json:"incomplete,omitempty"` // why not all of it was kept or read
	// Unacknowledged means that the counted commits were still waiting for the mirror, so no client was told of them.
	Unacknowledged bool `json:"unacknowledged"`
	// CanceledWaits counts the waits for the mirror that were canceled. CanceledUnknown is why it may be too low.
	CanceledWaits   int64  `json:"canceled_waits,omitempty"`
	CanceledUnknown string `json:"canceled_unknown,omitempty"`
}

// Summary describes discarded WAL.
type Summary struct {
	Discarded
	Records      int           `json:"records"`
	Transactions []transaction `json:"transactions"`
	// Relations are the files that were changed, as tablespace/database/filenode.
	Relations []string `json:"relations"`

	Uncounted bool          `json:"-"` // some WAL could not be read, so Committed is only a lower bound
	Span      time.Duration `json:"-"` // from the first commit to the last
}

// Divergence returns the figures for the statement of loss.
func (s Summary) Divergence() engine.Divergence {
	d := engine.Divergence{Commits: int64(s.Committed), Bytes: s.Bytes, Span: s.Span, SavedIn: s.Directory}
	d.Unacknowledged, d.CanceledWaits = s.Unacknowledged, s.CanceledWaits
	if s.CanceledWaits == 0 && s.CanceledUnknown != "" {
		d.CanceledWaits = -1
	}
	if s.Uncounted {
		d.Commits = -1
	}
	return d
}

// MarkIncomplete adds a reason why the summary is incomplete.
func (s *Summary) MarkIncomplete(format string, args ...any) {
	if s.Incomplete != "" {
		s.Incomplete += "; "
	}
	s.Incomplete += fmt.Sprintf(format, args...)
}

// Sentence describes the discarded WAL in one line.
func (s Discarded) Sentence() string {
	text := fmt.Sprintf("%d committed transactions (%s of WAL) that %s does not have were discarded", s.Committed,
		engine.Bytes(int64(s.Bytes)), s.Primary)
	if s.Committed == 1 {
		text = strings.Replace(text, "1 committed transactions", "1 committed transaction", 1)
	}
	if s.Unacknowledged {
		text += ", none of them acknowledged"
	} else if note := s.describeCanceled(); note != "" && s.Committed > 0 {
		text += ", possibly acknowledged (" + note + ")"
	}
	if s.Directory != "" {
		text += ", kept in " + s.Directory
	}
	return text
}

func (s Discarded) describeCanceled() string {
	switch {
	case s.CanceledWaits > 0:
		return fmt.Sprintf("canceled waits for the mirror: %d", s.CanceledWaits)
	case s.CanceledUnknown != "":
		return "canceled waits for the mirror could not be counted: " + s.CanceledUnknown
	}
	return ""
}

const waitingText = `The commits listed below were still waiting for the mirror, unless their sessions had lowered
synchronous_commit. If your clients do that, compare these commits with their records before you delete anything.

`

const unverifiedText = `POSSIBLY ACKNOWLEDGED: the WAL that was not compared may hold commits that the primary lacks.
That happens only if two servers have written the same timeline, as after a break glass, a manual promotion or the
revert of a snapshot. If you can rule those out, you may delete this directory. Otherwise compare the data first.

`

// Text returns a human-readable summary.
func (s Summary) Text(how string) string {
	if s.IsEmpty() {
		return fmt.Sprintf("On %s this host was cloned from %s. No diverged WAL was found in this directory,\n"+
			"so a later rejoin may delete it. Directories that were saved earlier may still hold commits.\n"+
			"If the primary was reverted to a snapshot, move this directory elsewhere and compare the data.\n\n%s",
			s.Time, s.Primary, how)
	}
	if s.Bytes == 0 && s.Records == 0 {
		return fmt.Sprintf("On %s this host was cloned from %s. The timeline histories agree, but\n%s.\n\n%s",
			s.Time, s.Primary, s.Incomplete, unverifiedText+how)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "On %s this host became the mirror of %s, which lacked the end of this host's WAL:\nfrom %s to "+
		"%s of timeline %d, %s in %d records, with %d committed and %d unfinished transactions.\n\n",
		s.Time, s.Primary, s.From, s.To,
		s.Timeline, engine.Bytes(int64(s.Bytes)), s.Records, s.Committed, s.Unfinished)
	if s.Incomplete != "" {
		fmt.Fprintf(&b, "This summary is incomplete: %s.\n\n", s.Incomplete)
	}
	switch {
	case !s.Unacknowledged:
		b.WriteString(possiblyAcknowledgedText)
	case s.Incomplete == "":
		b.WriteString(unacknowledgedText)
	default:
		b.WriteString(waitingText + unverifiedText)
	}
	if note := s.describeCanceled(); note != "" {
		fmt.Fprintf(&b, "A commit succeeds when a query timeout cancels its wait (%s).\n\n", note)
	}
	b.WriteString(how)
	b.WriteString("\nA directory that may hold the only copy of a committed transaction stays until you move or " +
		"delete it.\n\n")
	for i, t := range s.Transactions {
		if i == tailShown {
			fmt.Fprintf(&b, "... and %d more in %s\n", len(s.Transactions)-i, SummaryFile)
			break
		}
		fmt.Fprintf(&b, "transaction %d: %s %s, %d records, %s\n", t.XID, t.Outcome, t.Time, t.Records,
			engine.Bytes(int64(t.Bytes)))
	}
	return b.String()
}

// IsEmpty reports whether the comparison with the primary found no diverged WAL.
func (s Summary) IsEmpty() bool { return s.Bytes == 0 && s.Records == 0 && s.Incomplete == "" }

// KeptDir is a directory that an earlier rejoin saved, with the summary of its diverged WAL.
type KeptDir struct {
	Path string
	Summary
	Known bool // there is a summary
}

// OnlyCopy reports whether the directory may hold the only copy of a committed transaction. The agent never deletes
// such a directory.
func (k KeptDir) OnlyCopy() bool {
	return !k.Known || k.Committed > 0 || k.Incomplete != "" ||
		slices.ContainsFunc(k.Transactions, func(t transaction) bool { return t.Outcome == outcomePrepared })
}

// Verdict returns whether the directory may be deleted, and whether it needs a warning (rule R28).
func (k KeptDir) Verdict() discard.Verdict {
	return discard.Evidence{
		NoUniqueCommits: !k.OnlyCopy(), Unacknowledged: k.Known && k.Unacknowledged && k.Incomplete == "",
	}.Verdict()
}

// Prunable returns the directories without unique transactions, except for the newest ones; stay is how many to
// keep.
func Prunable(kept []KeptDir, stay int) []KeptDir {
	left := slices.DeleteFunc(slices.Clone(kept), func(k KeptDir) bool { return k.Verdict() != discard.Delete })
	return left[:max(0, len(left)-max(0, stay))]
}

// Paths returns the directories' paths.
func Paths(kept []KeptDir) []string {
	names := make([]string, len(kept))
	for i, k := range kept {
		names[i] = k.Path
	}
	return names
}
