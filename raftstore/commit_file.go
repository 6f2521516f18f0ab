package raftstore

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
)

// commitFile holds a commitRecord in the format of the identity file, padded to one page. Older releases ignore it.
// It is overwritten in place, without a sync, and synced with the next measurement of the disk. An outdated or torn
// file only makes the node know less.
const (
	commitFile     = "committed"
	commitFileSize = 4096
)

// readCommitRecord returns an empty record if the file is missing, torn, or from an earlier directory.
func readCommitRecord(dir, directory string) commitRecord {
	content, _ := os.ReadFile(filepath.Join(dir, commitFile)) // unreadable counts as missing
	text, _, _ := bytes.Cut(content, []byte("\n"))
	var record commitRecord
	intact := bytes.HasPrefix(content, []byte(withChecksum(text))) && json.Unmarshal(text, &record) == nil
	if !intact || record.Directory != directory {
		return commitRecord{Directory: directory}
	}
	return record
}

// commitWriter writes the commit file. Only reopen creates it, so that it does not reappear in an emptied directory.
type commitWriter struct {
	path   string
	record func() *commitRecord

	mu   sync.Mutex
	file *os.File
}

// reopen opens the file, unless the open one is still in the directory.
func (w *commitWriter) reopen() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.file != nil {
		opened, errOpened := w.file.Stat()
		current, err := os.Stat(w.path)
		if errOpened == nil && err == nil && os.SameFile(opened, current) {
			return nil
		}
	}
	file, err := os.OpenFile(w.path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	w.closeLocked()
	w.file = file
	return nil
}

// write writes the current record, and returns the file so that the caller can sync it.
func (w *commitWriter) write() (*os.File, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.file == nil {
		return nil, fs.ErrClosed
	}
	text, err := json.Marshal(w.record())
	page := bytes.Repeat([]byte("\n"), commitFileSize)
	copy(page, withChecksum(text))
	_, errWrite := w.file.WriteAt(page, 0)
	return w.file, errors.Join(err, errWrite)
}

func (w *commitWriter) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closeLocked()
}

func (w *commitWriter) closeLocked() {
	if w.file != nil {
		_ = w.file.Close() // see commitFile
		w.file = nil
	}
}
