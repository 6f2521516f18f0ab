//go:build linux

package walreport

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// DumpArgs returns the pg_waldump arguments for a span of WAL in a directory.
func DumpArgs(wal string, part pgwal.Span, segmentSize uint64) []string {
	args := []string{"--path=" + wal, fmt.Sprintf("--timeline=%d", part.Timeline),
		"--start=" + part.Begin.String(), "--end=" + part.End.String()}
	first := pgwal.SegmentName(part.Timeline, part.Begin, segmentSize)
	last := pgwal.SegmentName(part.Timeline, part.End-1, segmentSize)
	// Without file names pg_waldump reads the segment size from any file, which may be preallocated and empty.
	if filesys.Exists(filepath.Join(wal, first)) && filesys.Exists(filepath.Join(wal, last)) {
		args = append(args, first, last)
	}
	return args
}

// transaction summarizes the WAL records of one transaction.
type transaction struct {
	XID uint64 `json:"xid"`
	// Outcome is committed, prepared, rolled back or unfinished.
	Outcome string `json:"outcome"`
	Time    string `json:"time,omitempty"` // end time, by the clock of the host that ran it
	Records int    `json:"records"`
	Bytes   int    `json:"bytes"`

	probes int // how many of the records are the engine's probes
}

// isProbe reports whether the transaction is one of the engine's probes, which change nothing.
func (t *transaction) isProbe() bool { return t.probes > 0 && t.Records <= t.probes+1 }

// Outcomes of a transaction.
const (
	OutcomeCommitted  = "committed"
	outcomePrepared   = "prepared"
	outcomeRolledBack = "rolled back"
	outcomeUnfinished = "unfinished"
)

// relationsListed bounds the list of changed files.
const relationsListed = 1000

// Dump accumulates the output of pg_waldump.
type Dump struct {
	records      int
	transactions map[uint64]*transaction
	relations    map[string]bool
}

// NewDump returns an empty Dump.
func NewDump() *Dump {
	return &Dump{transactions: map[uint64]*transaction{}, relations: map[string]bool{}}
}

func (d *Dump) transactionOf(xid uint64) *transaction {
	t := d.transactions[xid]
	if t == nil {
		t = &transaction{XID: xid, Outcome: outcomeUnfinished}
		d.transactions[xid] = t
	}
	return t
}

// Line takes one record: "rmgr: Transaction len (rec/tot): 34/ 34, tx: 735, lsn: 0/0152E5A8, prev 0/0152E570,
// desc: COMMIT 2026-11-23 22:12:01.123456 UTC". Anything else is passed over.
func (d *Dump) Line(text string) {
	rest, ok := strings.CutPrefix(text, "rmgr: ")
	if !ok {
		return
	}
	d.records++
	manager, _, _ := strings.Cut(rest, " ")
	desc := pgwal.TextAfter(rest, "desc: ")
	for place := range strings.SplitSeq(desc, "rel ") {
		name, _, _ := strings.Cut(place, " ")
		if strings.Count(name, "/") == 2 && len(d.relations) < relationsListed {
			d.relations[strings.TrimRight(name, ",;")] = true
		}
	}
	xid, _ := strconv.ParseUint(pgwal.LeadingDigits(pgwal.TextAfter(rest, "tx:")), 10, 64)
	if manager == "Transaction" {
		xid = preparedXID(desc, xid)
	}
	if xid == 0 {
		return
	}
	t := d.transactionOf(xid)
	t.Records++
	if total, err := strconv.Atoi(pgwal.LeadingDigits(pgwal.TextAfter(pgwal.TextAfter(rest, "(rec/tot):"),
		"/"))); err == nil {
		t.Bytes += total
	}
	switch {
	case manager == "Transaction":
		d.recordOutcome(t, desc)
	case manager == "XLOG" && strings.TrimSpace(desc) == "RESTORE_POINT "+sqlconn.AgentName,
		manager == "LogicalMessage" && strings.Contains(desc, `prefix "`+sqlconn.AgentName+`"`): // by earlier releases
		t.probes++
	}
}

// preparedXID returns the transaction that a record refers to. A prepared transaction is finished by another one
// ("COMMIT_PREPARED 735: 2026-...").
func preparedXID(desc string, writer uint64) uint64 {
	verb, rest, _ := strings.Cut(desc, " ")
	if strings.HasSuffix(verb, "_PREPARED") {
		if xid, err := strconv.ParseUint(pgwal.LeadingDigits(rest), 10, 64); err == nil {
			return xid
		}
	}
	return writer
}

// recordOutcome handles a commit, abort or prepare record.
func (d *Dump) recordOutcome(t *transaction, desc string) {
	verb, rest, _ := strings.Cut(desc, " ")
	if strings.HasSuffix(verb, "_PREPARED") {
		_, rest, _ = strings.Cut(rest, ": ")
	}
	switch strings.TrimSuffix(verb, "_PREPARED") {
	case "COMMIT":
		t.Outcome = OutcomeCommitted
	case "ABORT":
		t.Outcome = outcomeRolledBack
	case "PREPARE":
		t.Outcome = outcomePrepared
		return
	default:
		return
	}
	when, more, _ := strings.Cut(rest, ";")
	t.Time = strings.TrimSpace(when)
	// Subtransactions have their own XIDs and end with their parent.
	for name := range strings.FieldsSeq(pgwal.TextBefore(pgwal.TextAfter(more, "subxacts:"), ";")) {
		xid, err := strconv.ParseUint(name, 10, 64)
		if err != nil {
			break
		}
		if part := d.transactions[xid]; part != nil && part != t {
			t.Records = t.Records + part.Records
			t.Bytes = t.Bytes + part.Bytes
			delete(d.transactions, xid)
		}
	}
}

// Fill copies the accumulated results into a summary.
func (d *Dump) Fill(s *Summary) {
	s.Records = d.records
	maps.DeleteFunc(d.transactions, func(_ uint64, t *transaction) bool { return t.isProbe() })
	var commits []time.Time
	for _, xid := range slices.Sorted(maps.Keys(d.transactions)) {
		t := d.transactions[xid]
		switch t.Outcome {
		case OutcomeCommitted:
			s.Committed++
			if at, err := time.Parse(time.DateTime+" MST", t.Time); err == nil {
				commits = append(commits, at)
			}
		case outcomeUnfinished, outcomePrepared:
			s.Unfinished++
		}
		if len(s.Transactions) < tailListed {
			s.Transactions = append(s.Transactions, *t)
		}
	}
	if len(commits) > 0 {
		s.Span = slices.MaxFunc(commits, time.Time.Compare).Sub(slices.MinFunc(commits, time.Time.Compare))
	}
	if n := len(d.transactions); n > tailListed {
		s.MarkIncomplete("%d transactions are counted and not listed", n-tailListed)
	}
	s.Relations = slices.Sorted(maps.Keys(d.relations))
}

// Whether clients were told of the transactions.
const (
	unacknowledgedText = `NOT ACKNOWLEDGED: replication was synchronous, and these commits were still
waiting for the mirror. The server logged no canceled wait. No client was told that they had
succeeded, unless its session had lowered synchronous_commit. If your clients do not do that,
nothing was lost and you can delete this directory.

`
	possiblyAcknowledgedText = `POSSIBLY ACKNOWLEDGED: these commits are not known to have waited for
the mirror, so clients may have been told that they had succeeded. Compare them with the
clients' own records.

`
)

// Instructions for inspecting the saved data.
const (
	tailText = `Contents: pg_wal has this host's WAL segments from the point of divergence on.
To list the records and their changes, run in this directory:

%s
Rows cannot be selected from WAL. summary.json lists the changed tables by tablespace/database/filenode
(select pg_filenode_relation(tablespace, filenode), where the default tablespace counts as 0).
`
	WholeText = `Contents: the whole data directory, unchanged. To query its rows, start a copy of it
on another port, as docs/on-call/saved-commits.md shows. Never start it in place of the
pair's database.
`
)
