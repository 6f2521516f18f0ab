package testenv

import (
	"errors"
	"os"
	"sync"
	"syscall"
	"testing"
)

// HangFile replaces a file with a FIFO until restore is called or the test ends. The reads that waited find no content.
func HangFile(t *testing.T, name string) (restore func()) {
	t.Helper()
	aside, next := name+".aside", name+".fifo"
	if err := errors.Join(os.Link(name, aside), syscall.Mkfifo(next, 0o644), os.Chmod(next, 0o644)); err != nil {
		t.Fatal(err)
	}
	writer, err := os.OpenFile(next, os.O_RDWR, 0)
	if err = errors.Join(err, os.Rename(next, name)); err != nil {
		t.Fatal(err)
	}
	restore = sync.OnceFunc(func() {
		if err := errors.Join(os.Rename(aside, name), writer.Close()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(restore)
	return restore
}
