//go:build unix

package pooler

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// A FIFO stands for a home directory whose NFS server has stopped responding.
func TestHungPasswordFileDelaysNoCommand(t *testing.T) {
	t.Setenv("PGPASSWORD", "")
	file := filepath.Join(t.TempDir(), "pass")
	console := "host=pool1 user=witness passfile='" + file + "'"
	if err := os.WriteFile(file, []byte("*:*:*:*:secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := ParseConsole(console)
	if err := errors.Join(err, os.Remove(file), syscall.Mkfifo(file, 0o600)); err != nil {
		t.Fatal(err)
	}
	release := func() {
		writer, err := os.OpenFile(file, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		_ = os.Remove(file)
		if err == nil {
			_ = writer.Close()
		}
	}
	defer release()
	defer time.AfterFunc(10*time.Second, release).Stop() // a read that waits then finds no password
	if c, err := ParseConsole(console); err != nil || c.Password != "secret" {
		t.Errorf("got %+v, %v; want the password that was read last", c, err)
	}
}
