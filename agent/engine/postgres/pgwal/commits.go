package pgwal

import (
	"context"
	"encoding/binary"
)

// The records that end a transaction, and the one that marks the agent's own.
const (
	recordXIDOffset = 4 // xl_xid

	managerXLOG      = 0
	infoRestorePoint = 0x70 // XLOG_RESTORE_POINT

	managerTransaction = 1
	maskOperation      = 0x70 // XLOG_XACT_OPMASK
	infoCommit         = 0x00 // XLOG_XACT_COMMIT
	infoCommitPrepared = 0x30 // XLOG_XACT_COMMIT_PREPARED
)

// maxCommitScan is how much of the newest WAL one search for commits reads, in bytes.
const maxCommitScan = 1 << 20

// CommitScanner follows the WAL that a running server writes or receives, without asking the server.
type CommitScanner struct {
	at       LSN    // the end of the last record that was read
	probeXID uint32 // the last transaction that wrote a restore point, as the agent's test commits do
}

// Scan reports whether a client's commit was added since the previous call, or since the end of h if that is later.
// skipped is set if there was too much new WAL to read all of it.
func (s *CommitScanner) Scan(ctx context.Context, d Dir, h History) (found, skipped bool) {
	r := reader{Dir: d, history: h}
	defer r.close()
	s.at = max(s.at, h.End().At)
	if last := r.findLastPage(s.at); last > s.at+maxCommitScan {
		s.at = max(s.at, d.Boundary(ctx, h, last-maxCommitScan))
		skipped = true
	}
	for limit := s.at + 2*maxCommitScan; s.at < limit && ctx.Err() == nil; {
		end, err := r.readRecord(s.at)
		if err != nil {
			break
		}
		s.at = end
		xid := binary.NativeEndian.Uint32(r.header[recordXIDOffset:])
		switch manager, info := r.header[recordManagerOffset], r.header[recordInfoOffset]; {
		case manager == managerXLOG && info&0xF0 == infoRestorePoint:
			s.probeXID = xid
		case manager != managerTransaction:
		case info&maskOperation == infoCommit && xid != s.probeXID, info&maskOperation == infoCommitPrepared:
			found = true
		}
	}
	return found, skipped
}

// findLastPage returns the last page that was written, from an LSN on. It may stop early at a segment switch.
func (r *reader) findLastPage(from LSN) LSN {
	last := from.Page()
	step := LSN(pageSize)
	for ; r.loadPage(last+step) == nil; step *= 2 {
		last += step
	}
	for step /= 2; step >= pageSize; step /= 2 {
		if r.loadPage(last+step) == nil {
			last += step
		}
	}
	return last
}
