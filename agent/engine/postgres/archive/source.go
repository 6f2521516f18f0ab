//go:build linux

package archive

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
)

const (
	// restoreTimeout bounds restore_command for one file.
	restoreTimeout = 2 * time.Minute
	// draftPrefix begins the names in pg_wal that restore_command writes to.
	draftPrefix = "witness_from_archive"
)

// ErrMissing means that restore_command did not deliver a file. Its exit code does not tell a file that was never
// archived from an archive that is unreachable.
var ErrMissing = errors.New("not available from the WAL archive")

// Source fetches one database's WAL from the archive.
type Source struct {
	Inst        *instance.Instance
	Command     string // restore_command; "" if there is none
	Dir         string // the data directory that receives the WAL
	SystemID    string
	SegmentSize uint64
	// Report, if not nil, receives the progress.
	Report func(engine.Progress)
}

// NewSource returns the source that the host's configuration names for its data directory.
func NewSource(in *instance.Instance, systemID string, segmentSize uint64) Source {
	return Source{
		Inst: in, Command: in.ConfiguredSettings()["restore_command"], Dir: in.Cfg.DataDir,
		SystemID: systemID, SegmentSize: segmentSize,
	}
}

// Into returns the same source for another data directory.
func (s Source) Into(dir string) Source {
	s.Dir = dir
	return s
}

func (s Source) openWAL() (*dbuser.Files, error) {
	return dbuser.Open(filepath.Join(s.Dir, "pg_wal"), s.Inst.User) // It may be a link to another disk.
}

// readFile runs restore_command as PostgreSQL does, and returns the file's content.
func (s Source) readFile(ctx context.Context, name string) (text []byte, err error) {
	err = s.withFile(ctx, name, func(wal *dbuser.Files, draft string) error {
		text, err = wal.Root.ReadFile(draft)
		return err
	})
	return text, err
}

// withFile restores a file under a temporary name in pg_wal, and deletes it unless use has renamed it.
func (s Source) withFile(ctx context.Context, name string, use func(wal *dbuser.Files, draft string) error) error {
	if s.Command == "" {
		return fmt.Errorf("%s is %w: restore_command is not set", name, ErrMissing)
	}
	wal, err := s.openWAL()
	if err != nil {
		return err
	}
	defer wal.Close()
	draft := draftPrefix + strings.TrimPrefix(filepath.Ext(name), ".") // A scan for timelines may run beside a rejoin.
	if err := wal.Remove(draft); err != nil {
		return err
	}
	defer func() { _ = wal.Root.Remove(draft) }()
	ctx, cancel := context.WithTimeoutCause(ctx, restoreTimeout, fmt.Errorf("timed out after %v", restoreTimeout))
	defer cancel()
	fill := strings.NewReplacer("%%", "%", "%f", name, "%p", "pg_wal/"+draft, "%r", strings.Repeat("0", 24))
	if err := s.Inst.RunShell(ctx, "restore_command", fill.Replace(s.Command), s.Dir); err != nil {
		return fmt.Errorf("%s is %w: %w", name, ErrMissing, err)
	}
	return use(wal, draft)
}

// segment is one WAL file.
type segment struct {
	name       string
	begin, end pgwal.LSN
}

// findSegment returns the segment that holds the byte at an LSN. One in which a timeline begins is complete only under
// the new timeline's name.
func (s Source) findSegment(h pgwal.History, at pgwal.LSN) segment {
	size := pgwal.LSN(s.SegmentSize)
	begin := at - at%size
	return segment{pgwal.SegmentName(h.Before(begin+size).Timeline, begin, s.SegmentSize), begin, begin + size}
}

// checkSegment fails unless a file is this database's segment. A recycled file has the right name but an old address.
func (s Source) checkSegment(wal *dbuser.Files, file string, want segment) error {
	f, err := wal.Root.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	var header struct{ _, Address, _, SystemID uint64 } // XLogLongPageHeaderData
	info, err := f.Stat()
	switch err = errors.Join(err, binary.Read(f, binary.NativeEndian, &header)); {
	case err != nil:
		return fmt.Errorf("read %s: %w", want.name, err)
	case uint64(info.Size()) != s.SegmentSize:
		return fmt.Errorf("%s has %d bytes instead of %d", want.name, info.Size(), s.SegmentSize)
	case strconv.FormatUint(header.SystemID, 10) != s.SystemID:
		return fmt.Errorf("%s belongs to database system %d, not %s", want.name, header.SystemID, s.SystemID)
	case pgwal.LSN(header.Address) != want.begin:
		return fmt.Errorf("%s begins at %v instead of %v", want.name, pgwal.LSN(header.Address), want.begin)
	}
	return nil
}

// isLocal reports whether pg_wal has a segment, or at least its beginning.
func (s Source) isLocal(seg segment) bool {
	wal, err := s.openWAL()
	if err != nil {
		return false
	}
	defer wal.Close()
	return s.checkSegment(wal, seg.name, seg) == nil
}

// withSegment is withFile for a segment, which is checked first.
func (s Source) withSegment(ctx context.Context, seg segment, use func(wal *dbuser.Files, draft string) error) error {
	return s.withFile(ctx, seg.name, func(wal *dbuser.Files, draft string) error {
		if err := s.checkSegment(wal, draft, seg); err != nil {
			return fmt.Errorf("the WAL archive returned an unusable file: %w", err)
		}
		return use(wal, draft)
	})
}

// ReadRange returns archived WAL from within one segment.
func (s Source) ReadRange(ctx context.Context, h pgwal.History, start, end pgwal.LSN) ([]byte, error) {
	seg := s.findSegment(h, start)
	text := make([]byte, end-start)
	return text, s.withSegment(ctx, seg, func(wal *dbuser.Files, draft string) error {
		f, err := wal.Root.Open(draft)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = f.ReadAt(text, int64(start-seg.begin))
		return err
	})
}
