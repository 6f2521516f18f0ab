//go:build linux

package doctor

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// recordFiles lets a failed setup restore configuration files to their present state.
func (m *fixer) recordFiles(ctx context.Context, names ...string) {
	if m.dry {
		return
	}
	m.recordInServer(ctx, func(ctx context.Context, later *fixer) error { return later.reload(ctx) }) // It runs last.
	for _, name := range names {
		before, unread := m.ReadConfigFile(name)
		engine.RecordUndo(ctx, func(context.Context) error {
			switch now, err := m.ReadConfigFile(name); {
			case errors.Is(unread, fs.ErrNotExist):
				return filesys.Remove(name)
			case unread != nil, err == nil && bytes.Equal(now, before):
				return unread
			}
			return dbuser.Rewrite(name, before, m.User)
		})
	}
}

// recordSQL lets a failed setup revert a statement.
func (m *fixer) recordSQL(ctx context.Context, revert string) {
	m.recordInServer(ctx, func(ctx context.Context, later *fixer) error {
		_, err := later.query(ctx, revert)
		return err
	})
}

// recordInServer gives revert a new session, because this one is closed by then. The server of a future mirror is
// stopped at that time, and reads its files when it starts again.
func (m *fixer) recordInServer(ctx context.Context, revert func(context.Context, *fixer) error) {
	if m.run == nil || m.vacant {
		return
	}
	engine.RecordUndo(ctx, func(ctx context.Context) error {
		later := &fixer{examiner: newExaminer(m.Instance)}
		defer later.Close()
		if err := later.connectServer(ctx); later.run == nil {
			return cmp.Or(err, errors.New("the server has stopped"))
		}
		return revert(ctx, later)
	})
}

// recordMissing lets a failed setup remove path and its parents, as far as they are missing now.
func recordMissing(ctx context.Context, path string) {
	if !filesys.Exists(path) {
		recordMissing(ctx, filepath.Dir(path))
		engine.RecordUndo(ctx, func(context.Context) error { return filesys.Remove(path) })
	}
}
