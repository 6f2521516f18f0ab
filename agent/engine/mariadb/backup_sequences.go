//go:build linux

package mariadb

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/engine/mariadb/backup"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

// A sequence reserves values even while a backup blocks commits. The backup's GTID then includes that reservation, but
// its data does not, so the clone would hand out the same values again after a failover. The sender therefore reads the
// sequences after the backup, and the clone advances its own before it replicates.

// sequencesFile keeps them in the clone's data directory.
const sequencesFile = "witness-sequences.json"

func (e *Engine) readSequences(ctx context.Context) (all []string, err error) {
	err = e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) (err error) {
		all, err = s.ReadSequences(ctx)
		return err
	})
	return all, err
}

// sendSequences writes a frame for each sequence, and then an empty one.
func sendSequences(conn io.Writer, all []string) error {
	for _, one := range append(all, "") {
		if err := backup.WriteFrame(conn, []byte(one)); err != nil {
			return err
		}
	}
	return nil
}

func (f *rejoin) receiveSequences(conn io.Reader, dir string) error {
	var all []string
	for {
		frame, err := backup.ReadFrame(conn, nil)
		if err != nil {
			return err
		}
		if len(frame) == 0 {
			break
		}
		all = append(all, string(frame))
	}
	text, _ := json.Marshal(all) // Strings can always be encoded.
	return f.user.Do(func() error { return os.WriteFile(filepath.Join(dir, sequencesFile), text, 0o600) })
}

// advanceSequences may be repeated. A clone that an earlier release has sent has no file.
func (f *rejoin) advanceSequences(ctx context.Context) error {
	var all []string
	err := f.user.Do(func() error {
		text, err := os.ReadFile(f.inst.Path(sequencesFile))
		if err != nil {
			return err
		}
		return json.Unmarshal(text, &all)
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the sequences of the clone: %w", err)
	}
	return f.adminConn.AdvanceSequences(ctx, all)
}
