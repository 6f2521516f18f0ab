package lab

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/test/testenv"
	"github.com/witnessd/witnessd/test/workload"
)

// Rows returns the clients' rows that a reader sees on the host.
func (h *Host) Rows(ctx context.Context) (map[int64]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	found, err := h.readRows(ctx)
	if err != nil {
		return nil, fmt.Errorf("count rows at %s: %w", h.Name, err)
	}
	return found, nil
}

func (h *Host) readRows(ctx context.Context) (map[int64]bool, error) {
	if k, ok := h.engine.(rowKit); ok {
		conn, err := k.connect(ctx)
		if err != nil {
			return nil, err
		}
		defer conn.close()
		return conn.readRows(ctx)
	}
	found := map[int64]bool{}
	return found, h.asOwner(ctx, func(s workload.Session) error {
		rows, err := s.Query(ctx, "select t.row from acknowledged t")
		for _, row := range rows {
			id, _ := strconv.ParseInt(row[0], 10, 64) // the column is a bigint
			found[id] = true
		}
		return err
	})
}

// Query runs a statement as the workload's owner. It needs engine postgres or mariadb.
func (h *Host) Query(ctx context.Context, sql string) (rows [][]string, err error) {
	err = h.asOwner(ctx, func(s workload.Session) (err error) {
		rows, err = s.Query(ctx, sql)
		return err
	})
	return rows, testenv.Want(err == nil, "%s: %s: %w", h.Name, sql, err)
}

// Connect opens a session of the workload's owner, without a timeout. It needs engine postgres or mariadb.
func (h *Host) Connect(ctx context.Context) (workload.Session, error) {
	return h.engine.(queryKit).openOwnerSession(ctx)
}

// asOwner calls do with a session of the workload's owner.
func (h *Host) asOwner(ctx context.Context, do func(workload.Session) error) error {
	ctx, cancel := context.WithTimeout(ctx, multiHostTimeout)
	defer cancel()
	s, err := h.Connect(ctx)
	if err != nil {
		return err
	}
	defer s.Close()
	return do(s)
}

// CopyID identifies the host's copy of the database. It changes with every clone, and not with a rewind.
func (h *Host) CopyID() (string, error) {
	path := filepath.Join(h.dataDir(), "data")
	if k, ok := h.engine.(*demoKit); ok {
		path = filepath.Join(k.dataDir(), "changes.log")
	}
	id, err := identifyFile(path)
	return id, testenv.Want(err == nil, "identify the copy of %s: %w", h.Name, err)
}

// RotateLog begins a new WAL segment or binlog file. PostgreSQL then deletes the WAL that no slot retains. MariaDB has
// no slots, and deletes its old binlogs only if expire is set.
func (h *Host) RotateLog(ctx context.Context, expire bool) error {
	k, ok := h.engine.(*mariadbKit)
	if !ok {
		_, err := h.SQL(ctx, "select pg_switch_wal() where not pg_is_in_recovery(); checkpoint")
		return err
	}
	sql := "FLUSH LOCAL BINARY LOGS"
	if expire {
		sql += "; PURGE BINARY LOGS BEFORE NOW()"
	}
	return runCommand(k.clientCommand(ctx, "mariadb", "--execute="+sql))
}
