//go:build linux

package slots

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// ReleaseXmin clears a physical slot's xmin and leaves its WAL position alone. No SQL function does that, so it
// attaches to the slot and sends the feedback of a standby that needs no old rows.
func ReleaseXmin(ctx context.Context, inst *instance.Instance, r *postmaster.Run, slot string) error {
	conn, err := inst.DialLocal(ctx, r, sqlconn.AgentName, map[string]string{"replication": "true"})
	if err != nil {
		return err
	}
	defer sqlconn.CloseConn(ctx, conn)
	id, err := sqlconn.Identify(ctx, conn)
	if err != nil {
		return err
	}
	send := func(messages ...pgproto3.FrontendMessage) error {
		for _, m := range messages {
			conn.Frontend().Send(m)
		}
		return conn.Frontend().Flush()
	}
	err = send(&pgproto3.Query{String: fmt.Sprintf("START_REPLICATION SLOT %s PHYSICAL %v", sqlconn.QuoteName(slot),
		id.End.At)})
	for err == nil {
		var message pgproto3.BackendMessage
		message, err = conn.ReceiveMessage(ctx)
		switch m := message.(type) {
		case *pgproto3.ErrorResponse:
			return pgconn.ErrorResponseToPgError(m)
		case *pgproto3.CopyBothResponse:
			// 'h', a timestamp, then xmin and catalog_xmin with their epochs: all zero.
			feedback := append([]byte{'h'}, make([]byte, 8+4*4)...)
			err = send(&pgproto3.CopyData{Data: feedback}, &pgproto3.CopyDone{})
		case *pgproto3.ReadyForQuery:
			inst.Log.InfoContext(ctx, "xmin of an unused slot released", slog.String("slot", slot))
			return nil
		}
	}
	return err
}
