//go:build linux

package sqlconn

import (
	"context"
	"encoding/binary"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
)

// Fetch streams a range of the upstream's WAL. The connection is unusable afterwards.
func (u *Upstream) Fetch(ctx context.Context, timeline uint32, start, end pgwal.LSN) ([]byte, error) {
	u.Conn.Frontend().SendQuery(&pgproto3.Query{
		String: fmt.Sprintf("START_REPLICATION PHYSICAL %v TIMELINE %d", start, timeline),
	})
	if err := u.Conn.Frontend().Flush(); err != nil {
		return nil, err
	}
	got := make([]byte, 0, end-start)
	for len(got) < int(end-start) {
		message, err := u.Conn.ReceiveMessage(ctx)
		if err != nil {
			return nil, err
		}
		switch m := message.(type) {
		case *pgproto3.ErrorResponse:
			return nil, pgconn.ErrorResponseToPgError(m)
		case *pgproto3.CopyDone, *pgproto3.ReadyForQuery:
			return nil, fmt.Errorf("it ends at %v", start+pgwal.LSN(len(got)))
		case *pgproto3.CopyData:
			// 'w', then start, end and timestamp of 8 bytes each, then the WAL data.
			const header = 25
			if len(m.Data) < header || m.Data[0] != 'w' {
				continue
			}
			if at := pgwal.LSN(binary.BigEndian.Uint64(m.Data[1:])); at != start+pgwal.LSN(len(got)) {
				return nil, fmt.Errorf("the stream continues at %v, not at %v", at, start+pgwal.LSN(len(got)))
			}
			got = append(got, m.Data[header:]...)
		}
	}
	return got[:end-start], nil
}

// Identity is a server's answer to IDENTIFY_SYSTEM.
type Identity struct {
	SystemID string
	// End is the end of the WAL on disk: written by a primary, or received and replayed by a standby.
	End pgwal.Point
	// Copy is true for a server that is in recovery.
	Copy bool
}

// Command runs one replication command and returns its first row, which must have at least the given number of
// columns.
func Command(ctx context.Context, conn *pgconn.PgConn, sql string, columns int) (Row, error) {
	results, err := conn.Exec(ctx, sql).ReadAll()
	switch {
	case err != nil:
		return nil, err
	case columns == 0:
		return nil, nil
	case len(results) == 0 || len(results[0].Rows) == 0 || len(results[0].Rows[0]) < columns:
		return nil, fmt.Errorf("the response to %s has fewer than %d columns", sql, columns)
	}
	return results[0].Rows[0], nil
}

// Identify runs IDENTIFY_SYSTEM.
func Identify(ctx context.Context, conn *pgconn.PgConn) (Identity, error) {
	row, err := Command(ctx, conn, "IDENTIFY_SYSTEM", 3)
	if err != nil {
		return Identity{}, fmt.Errorf("identify the server: %w", err)
	}
	timeline, err := strconv.ParseUint(row.Text(1), 10, 32)
	if err != nil {
		return Identity{}, fmt.Errorf("identify the server: timeline: %w", err)
	}
	at, err := pgwal.ParseLSN(row.Text(2))
	if err != nil {
		return Identity{}, fmt.Errorf("identify the server: %w", err)
	}
	return Identity{
		SystemID: row.Text(0),
		End:      pgwal.Point{Timeline: uint32(timeline), At: at},
		Copy:     conn.ParameterStatus("in_hot_standby") == "on",
	}, nil
}

// Upstream is a primary that this instance may follow, and a connection for replication commands to it.
type Upstream struct {
	Identity
	Conn    *pgconn.PgConn
	History pgwal.History
}

// Close closes the connection.
func (u *Upstream) Close(ctx context.Context) { CloseConn(ctx, u.Conn) }

// Refresh reads the upstream's identity and history. On a primary the timeline comes first: its position is
// only meaningful on it.
func (u *Upstream) Refresh(ctx context.Context) error {
	id, err := Identify(ctx, u.Conn)
	if err != nil {
		return err
	}
	history := ""
	if id.End.Timeline > 1 {
		row, err := Command(ctx, u.Conn, fmt.Sprintf("TIMELINE_HISTORY %d", id.End.Timeline), 2)
		if err != nil {
			return fmt.Errorf("read the history of timeline %d: %w", id.End.Timeline, err)
		}
		history = row.Text(1)
	}
	u.Identity = id
	u.History, err = pgwal.ParseHistory(history, id.End)
	return err
}

// EnsureSlot creates the mirror's slot on the primary. It recreates a slot that was invalidated, for example by
// max_slot_wal_keep_size.
func (u *Upstream) EnsureSlot(ctx context.Context, name string, lost bool) error {
	row, err := Command(ctx, u.Conn, "READ_REPLICATION_SLOT "+name, 2)
	if err != nil {
		return fmt.Errorf("read the slot %s: %w", name, err)
	}
	if row[0] != nil && row[1] != nil && !lost {
		return nil
	}
	if row[0] != nil {
		if _, err := Command(ctx, u.Conn, "DROP_REPLICATION_SLOT "+name, 0); err != nil {
			return fmt.Errorf("drop the lost slot %s: %w", name, err)
		}
	}
	_, err = Command(ctx, u.Conn, "CREATE_REPLICATION_SLOT "+name+" PHYSICAL RESERVE_WAL", 0)
	if HasCode(err, CodeNoSlotLeft) {
		return fmt.Errorf("create the slot %s: %w; on the primary, drop an unused slot or raise max_replication_slots",
			name, err)
	}
	if err != nil && !HasCode(err, CodeDuplicate) {
		return fmt.Errorf("create the slot %s: %w", name, err)
	}
	return nil
}
