//go:build linux

package copycheck

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
)

// A healthy standby may have shorter files than its primary, and pages of zeros: it lags, and the primary extends files
// without WAL. But its last checkpoint has written every page whose last change came before that. So if the primary has
// such a page and the standby does not, the standby has lost it, and no WAL will bring it back. That holds whatever has
// happened to the relation's catalog entries since.

// gap is a range of pages that a file lacks. It is sent to the primary as JSON.
type gap struct {
	File     string `json:"file"`
	First    int64  `json:"first"`
	Last     int64  `json:"last"`
	Relation string `json:"relation"`
}

// gapsPerQuery limits the size of one query to the primary.
const gapsPerQuery = 1000

// gapsSQL returns the LSNs of up to 16 of the primary's pages in each gap.
const gapsSQL = `select file, relation, page, page * page_size,
		encode(pg_read_binary_file(file, page * page_size, 8, true), 'hex')
	from json_to_recordset($1::json) gap(file text, first bigint, last bigint, relation text),
		cast(current_setting('block_size') as bigint) page_size,
		least(last, coalesce((pg_stat_file(file, true)).size, 0) / page_size - 1) last_page,
		generate_series(first, last_page, greatest(1, (last_page - first) / 8)) page
	where not pg_is_in_recovery()`

// findGaps returns the pages beyond a relation's end before the start, and its first page if that is zeros.
func (r relation) findGaps(path string, head fileHead, before *Inventory) []gap {
	if r.isLocked { // The primary logs a truncation before it shortens its own file.
		return nil
	}
	segment, size, isListed := before.findEnd(path, r.segmentPages*r.pageSize)
	if !isListed {
		return nil
	}
	gaps := []gap{{File: path, First: size / r.pageSize, Last: r.segmentPages - 1, Relation: r.name}}
	if segment > 0 {
		gaps[0].File += "." + strconv.FormatUint(uint64(segment), 10)
	}
	if head.isZeroed() {
		gaps = append(gaps, gap{File: path, Relation: r.name})
	}
	return gaps
}

// checkGaps returns an ErrLostFile if the primary has a page in one of the gaps that has not changed since redo, and
// this copy still lacks it. Replay copies such pages only for a new database, or one that moves to another tablespace.
func (c *Checker) checkGaps(ctx context.Context, primary *pgconn.PgConn, gaps []gap, redo pgwal.LSN) error {
	if len(gaps) == 0 {
		return nil
	}
	text, err := json.Marshal(gaps)
	if err != nil {
		return fmt.Errorf("encode the missing pages: %w", err)
	}
	rows, err := askPrimary(ctx, primary, gapsSQL, string(text))
	for _, row := range rows {
		offset, _ := strconv.ParseInt(row.Text(3), 10, 64) // It is always a number.
		header, _ := hex.DecodeString(row.Text(4))
		if wasLoggedBy(header, redo) && lacksPage(c.Inst.Path(row.Text(0)), offset) {
			return fmt.Errorf("%w: %s of %s lacks page %s", ErrLostFile, row.Text(0), row.Text(1), row.Text(2))
		}
	}
	return err
}

// wasLoggedBy reports whether a page's last change is in the WAL up to an LSN.
func wasLoggedBy(header []byte, limit pgwal.LSN) bool {
	const leastLSN = 1 << 20 // No WAL begins lower. A page that was never logged has 0 or a small placeholder.
	if len(header) < 8 {
		return false
	}
	at := pgwal.LSN(binary.NativeEndian.Uint32(header))<<32 | pgwal.LSN(binary.NativeEndian.Uint32(header[4:]))
	return leastLSN <= at && at <= limit
}
