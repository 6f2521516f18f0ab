package binlog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Files returns the numbered files of a binlog, oldest first.
func Files(base string) ([]string, error) {
	if base == "" {
		return nil, nil
	}
	found, err := filepath.Glob(filesys.GlobEscape(base) + ".[0-9]*")
	if err != nil {
		return nil, fmt.Errorf("list the binlog files: %w", err)
	}
	found = slices.DeleteFunc(found, func(name string) bool {
		return strings.Trim(strings.TrimPrefix(filepath.Ext(name), "."), "0123456789") != ""
	})
	// The numbers have six digits, and more when those are used up.
	slices.SortFunc(found, func(a, b string) int {
		if len(a) != len(b) {
			return len(a) - len(b)
		}
		return strings.Compare(a, b)
	})
	return found, nil
}

// isNextFile reports whether two files of a log have consecutive numbers.
func isNextFile(earlier, name string) bool { return FileNumber(name) == FileNumber(earlier)+1 }

// FileNumber returns the number of a log's file. The first has 1.
func FileNumber(name string) uint64 {
	n, _ := strconv.ParseUint(strings.TrimPrefix(filepath.Ext(name), "."), 10, 64) // The server numbers every file.
	return n
}

// Missing is the part of a binlog that another server lacks.
type Missing struct {
	Before       Position // the position before Transactions
	Transactions []Transaction
	Files        []string // from the first of them on
	shared       Position // the last transactions that both have
}

// FindMissing finds the transactions in files (oldest first) that other lacks.
func FindMissing(files []string, other History) (Missing, error) {
	m := Missing{shared: Position{}}
	for i, name := range slices.Backward(files) {
		here := Position{}
		shared := true
		var more []Transaction
		err := scanTransactions([]string{name}, func(begin History) {
			maps.Copy(here, begin.End())
			shared = other.HasAll(begin.End())
		}, func(t Transaction) {
			if !other.Has(t.GTID) {
				more = append(more, t)
				return
			}
			m.shared.Advance(t.GTID)
			if len(more) == 0 {
				here.Advance(t.GTID)
			}
		})
		if err != nil {
			return Missing{}, err
		}
		m.Before = here
		m.Transactions = append(more, m.Transactions...)
		m.Files = files[i:]
		if shared {
			break
		}
	}
	return m, nil
}

// FindDiverged is FindMissing for a server whose binlog may begin late, as after a reset. That server also has
// everything before a transaction that both have.
func FindDiverged(files []string, held History) (Missing, error) {
	other := held.With(nil) // a copy
	m, err := FindMissing(files, other)
	inherited := false
	for _, t := range m.Transactions {
		if t.Sequence < m.shared[t.Domain].Sequence {
			other.add(t.GTID)
			inherited = true
		}
	}
	if inherited {
		return FindMissing(files, other)
	}
	return m, err
}

// Start returns the position after which Files must be decoded. Unlike Before, it excludes the shared transactions that
// follow a missing one of another domain, which a replay would apply twice.
func (m Missing) Start() Position {
	start := Position{}
	maps.Copy(start, m.Before)
	for _, g := range m.shared {
		precedes := func(t Transaction) bool { return t.Domain == g.Domain && t.Sequence <= g.Sequence }
		if !slices.ContainsFunc(m.Transactions, precedes) {
			start.Advance(g)
		}
	}
	return start
}

// IsComplete reports whether the files reach back to a position that other has. Otherwise more is missing, in files
// that were purged or in the backup from which the server was cloned.
func (m Missing) IsComplete(other History) bool {
	if len(m.Before) > 0 || len(m.Transactions) == 0 {
		return len(m.Before) > 0 && other.HasAll(m.Before)
	}
	previous := m.Transactions[0].GTID
	previous.Sequence--
	return other.Has(previous)
}

// Measure counts the transactions, except those on the tables of the schema own.
func (m Missing) Measure(own string) (d engine.Divergence) {
	first := uint32(math.MaxUint32)
	last := uint32(0)
	for _, t := range m.Transactions {
		if t.Schema != own {
			first = min(first, t.Time)
			last = max(last, t.Time)
			d.Commits++
			d.Bytes += t.Size
			d.Span = time.Duration(last-first) * time.Second
		}
	}
	return d
}

// The server sets flagInUse in the first event of a file until it closes the file. No checksum covers that flag.
const flagsOffset, flagInUse = len(magic) + eventHeader - 2, 1

// WasClosed reports whether the server closed the last file of a binlog, as it does in a clean shutdown.
func WasClosed(base string) bool { return ClosedFile(base) != "" }

// ClosedFile returns the last file of a binlog if the server has closed it, or "". Every start begins another file.
func ClosedFile(base string) string {
	f, flags, err := openLast(base, os.O_RDONLY)
	if err != nil {
		return ""
	}
	defer f.Close()
	if flags&flagInUse != 0 {
		return ""
	}
	return f.Name()
}

// FileEnd is the end of a binlog on disk. The zero value is unknown.
type FileEnd struct {
	Name string
	Size int64 // in bytes
}

// InUseEnd returns the end of a binlog whose last file is marked as in use, as while the server runs or after a crash.
// It is unknown if the file is closed or cannot be read.
func InUseEnd(base string) FileEnd {
	f, flags, err := openLast(base, os.O_RDONLY)
	if err != nil {
		return FileEnd{}
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || flags&flagInUse == 0 {
		return FileEnd{}
	}
	return FileEnd{Name: f.Name(), Size: info.Size()}
}

// MarkInUse makes a stopped server run crash recovery with its binlog at the next start.
func MarkInUse(base string) error {
	f, flags, err := openLast(base, os.O_RDWR)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{flags | flagInUse}, int64(flagsOffset))
	return errors.Join(err, f.Close())
}

// openLast opens the last file of a binlog, and returns the byte at flagsOffset.
func openLast(base string, mode int) (*os.File, byte, error) {
	files, err := Files(base)
	if err != nil || len(files) == 0 {
		return nil, 0, cmp.Or(err, os.ErrNotExist)
	}
	f, err := os.OpenFile(files[len(files)-1], mode, 0)
	if err != nil {
		return nil, 0, err
	}
	var head [flagsOffset + 1]byte
	if _, err := io.ReadFull(f, head[:]); err != nil || string(head[:len(magic)]) != magic {
		return nil, 0, errors.Join(fmt.Errorf("%s has no binlog header", f.Name()), err, f.Close())
	}
	return f, head[flagsOffset], nil
}
