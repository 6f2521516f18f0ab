//go:build linux

package walreport

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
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
	SummaryFile = datadir.SummaryFile
	ReadmeFile  = datadir.ReadmeFile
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
	// Replicated is set if all of it is known to have come by replication.
	Replicated bool
	// Canceled counts the commits in it that stopped waiting.
	Canceled CancelTally
}

// AllWaited reports whether every commit in the summary was still waiting for the mirror. More commits than sessions
// show that some session has switched synchronous_commit off for itself.
func (l Divergence) AllWaited(s Summary) bool {
	return l.WaitingLimit > 0 && s.Committed <= l.WaitingLimit && s.Incomplete == "" && l.Canceled == CancelTally{}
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
	l.Diverged = true
	l.WaitingLimit = 0
	l.Replicated = false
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

	// Releases up to 0.4.0 did not record the following.

	// Verified means that the primary is proved to have the WAL before From.
	Verified bool `json:"verified,omitempty"`
	// NoSignOfLoss means that the WAL after From suggests no loss of an acknowledged commit.
	NoSignOfLoss bool `json:"no_sign_of_loss,omitempty"`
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
	d.Unacknowledged = s.Unacknowledged
	d.CanceledWaits = s.CanceledWaits
	d.Replicated = s.NoSignOfLoss && !s.Unacknowledged // No other commits get that verdict.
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
	if s.Directory == "" {
		return s.describeCommits()
	}
	return s.describeCommits() + ", kept in " + s.Directory
}

func (s Discarded) describeCommits() string {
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

const replicaText = `PROBABLY NOT ACKNOWLEDGED: this host was a replica, and had received more than the
mirror. Commits wait for the mirror, so no client was told of these, unless a wait was canceled or
synchronous_commit was lowered. The former primary reports that when it rejoins.

`

const unverifiedText = `NOT COMPARED: no loss is known, but the agent could not prove that the primary has
all earlier WAL of this directory, and so never deletes it. The WAL can differ only if two servers
have written the same timeline, as after a break glass, a manual promotion or the revert of a snapshot.
If you can rule those out, you may delete this directory. Otherwise compare the data first.

`

// Text returns a human-readable summary.
func (s Summary) Text(how string) string {
	if s.IsEmpty() {
		return fmt.Sprintf("On %s this host was cloned from %s. No diverged WAL was found in this directory,\n"+
			"so a later rejoin may delete it. Directories that were saved earlier may still hold commits.\n\n%s",
			s.Time, s.Primary, how)
	}
	if s.Bytes == 0 && s.Records == 0 {
		return fmt.Sprintf("On %s this host was cloned from %s, and\n%s.\n\n%s",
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
	case !s.Unacknowledged && !s.NoSignOfLoss:
		b.WriteString(possiblyAcknowledgedText)
	case !s.HasCommits():
	case !s.Unacknowledged:
		b.WriteString(replicaText)
	case s.Verified:
		b.WriteString(unacknowledgedText)
	default:
		b.WriteString(waitingText)
	}
	if !s.Verified && s.NoSignOfLoss {
		b.WriteString(unverifiedText)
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

// HasCommits reports whether a transaction was found that is committed, or prepared to be.
func (s Summary) HasCommits() bool {
	return s.Committed > 0 ||
		slices.ContainsFunc(s.Transactions, func(t transaction) bool { return t.Outcome == outcomePrepared })
}

// Describe returns the summary for the store. how tells an operator how to read the saved data.
func (s Summary) Describe(how string) datadir.SavedDescription {
	text, _ := json.MarshalIndent(s, "", "  ") // Its fields can always be encoded.
	return datadir.SavedDescription{Summary: text, Readme: s.Text(how), Report: s.Divergence()}
}

// Parse interprets a summary of any release; see [datadir.SavedStore].
func Parse(text []byte) datadir.SavedSummary {
	var s Summary
	if json.Unmarshal(text, &s) != nil || s.Time == "" {
		return datadir.SavedSummary{}
	}
	complete := s.Incomplete == ""
	found := s.HasCommits()
	// An incomplete summary may have missed commits, unless there was no diverged WAL to read.
	nothingFound := !found && (complete || s.Bytes == 0)
	parsed := datadir.SavedSummary{Directory: s.Directory, Evidence: datadir.Evidence{
		NoUniqueCommits: s.Verified && complete && !found,
		Unacknowledged:  s.Unacknowledged && complete && found,
		NoSignOfLoss:    s.NoSignOfLoss || s.Unacknowledged || nothingFound,
	}}
	switch {
	case s.Committed > 0 && !s.Unacknowledged:
		parsed.Text = fmt.Sprintf("is from %s, when %s", s.Time, s.describeCommits())
	case !complete:
		parsed.Text = "is not proved to be expendable (" + s.Incomplete + ")"
	case found:
		parsed.Text = "holds prepared transactions that " + s.Primary + " lacks"
	default:
		parsed.Text = "was saved by an earlier release, which recorded no proof that the primary has all of it"
	}
	return parsed
}
