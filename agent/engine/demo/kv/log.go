package kv

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// The files of a data directory. A directory with other files and no log is not demodb's.
const (
	logFile  = "changes.log"
	copyFile = "copy.log" // an incomplete copy, unless the log exists
	// SocketFile is the default name of the admin socket.
	SocketFile = "demodb.sock"
	// OutputFile is where the caller may redirect the server's standard error.
	OutputFile  = "demodb.out"
	asidePrefix = "aside-" // a log that was replaced by a copy
)

// ErrForeign means that a directory or an upstream holds other data than this database.
var ErrForeign = errors.New("data of another database")

// changeLog is the log file and the state that results from it. Each line is one change; the first holds the
// system ID.
type changeLog struct {
	file     *os.File
	end      int64
	system   string
	timeline uint64 // counts promotions
	dated    bool   // each commit follows a record of its time
	values   map[string]string
}

// The record types, each the first word of a line.
const (
	lineSystem  = "demodb"
	linePromote = "promote"
	lineSet     = "set"
	lineTime    = "time"
)

// openLog opens and replays a log. It truncates a partial last line, which was never acknowledged.
func openLog(path string, flags int) (*changeLog, error) {
	file, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return nil, err
	}
	c := &changeLog{file: file, values: map[string]string{}}
	text, err := io.ReadAll(file)
	whole := text[:bytes.LastIndexByte(text, '\n')+1]
	if err == nil {
		err = c.applyLines(whole)
	}
	if err == nil && len(whole) < len(text) && flags&os.O_RDWR != 0 {
		err = file.Truncate(c.end)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read %s: %w", path, err), file.Close())
	}
	return c, nil
}

// applyLines applies complete lines to the in-memory state.
func (c *changeLog) applyLines(lines []byte) error {
	for line := range strings.Lines(string(lines)) {
		verb, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if (verb == lineSystem) != (c.end == 0) {
			return fmt.Errorf("offset %d: %w", c.end, ErrForeign)
		}
		switch verb {
		case lineSystem:
			c.system = rest
		case linePromote:
			c.timeline++
		case lineTime:
			c.dated = true
		case lineSet:
			if key, value, _ := strings.Cut(rest, " "); value == "" {
				delete(c.values, key)
			} else {
				c.values[key] = value
			}
		default:
			return fmt.Errorf("offset %d: %w", c.end, ErrForeign)
		}
		c.end += int64(len(line))
	}
	return nil
}

// appendLines writes complete lines durably and applies them.
func (c *changeLog) appendLines(lines []byte) error {
	_, err := c.file.WriteAt(lines, c.end)
	if err == nil {
		err = c.file.Sync()
	}
	if err == nil {
		err = c.applyLines(lines)
	}
	return err
}

// hashPrefix returns the hash of the first length bytes, to detect diverged logs.
func (c *changeLog) hashPrefix(length int64) (string, error) {
	sum := sha256.New()
	if _, err := io.Copy(sum, io.NewSectionReader(c.file, 0, length)); err != nil {
		return "", fmt.Errorf("hash the log: %w", err)
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}

// Init creates a database in an empty or missing directory and returns its system ID.
func Init(dir string) (string, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("create data directory: %w", err)
	}
	st, err := Inspect(dir)
	if err != nil {
		return "", err
	}
	if st.Data != DataEmpty {
		return "", fmt.Errorf("%s: there is a database already; choose an empty directory", dir)
	}
	c, err := openLog(filepath.Join(dir, logFile), os.O_RDWR|os.O_CREATE)
	if err != nil {
		return "", err
	}
	id := rand.Text()
	return id, errors.Join(c.appendLines([]byte(lineSystem+" "+id+"\n"+linePromote+"\n")), c.file.Close(),
		filesys.SyncDir(dir))
}

// Data is the state of a data directory.
type Data string

// The states of a data directory.
const (
	DataEmpty      Data = "empty"
	DataPresent    Data = "present"
	DataIncomplete Data = "incomplete" // a copy that did not finish
)

// Inspect reads the data directory of a stopped server. A missing directory counts as empty.
func Inspect(dir string) (Status, error) {
	st := Status{Data: DataEmpty}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return st, fmt.Errorf("read the data directory: %w", err)
	}
	foreignFile := ""
	for _, e := range entries {
		switch name := e.Name(); {
		case name == logFile:
			c, err := openLog(filepath.Join(dir, logFile), os.O_RDONLY)
			if err != nil {
				return st, err
			}
			st.Data = DataPresent
			st.System = c.system
			st.Timeline = c.timeline
			st.End = c.end
			return st, c.file.Close()
		case name == copyFile:
			st.Data = DataIncomplete
		case name != SocketFile && name != OutputFile && name != "lost+found" && !strings.HasPrefix(name, asidePrefix):
			foreignFile = name
		}
	}
	if foreignFile != "" {
		return st, fmt.Errorf("%s holds %s and no log of demodb, or one of an older demodb: %w; choose an empty directory",
			dir, foreignFile, ErrForeign)
	}
	return st, nil
}
