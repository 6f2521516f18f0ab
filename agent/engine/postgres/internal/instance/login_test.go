//go:build linux

package instance

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// A FIFO stands for a home directory whose NFS server has stopped responding.
func TestHungPasswordFileDelaysNoConnection(t *testing.T) {
	in, file := &Instance{}, filepath.Join(t.TempDir(), ".pgpass")
	in.Cfg.Database = "postgres"
	want := func(password string) {
		t.Helper()
		cfg, err := in.parseConfig(map[string]string{"host": "/run", "dbname": "postgres", "user": "u", "passfile": file})
		if err != nil || cfg.Password != password {
			t.Errorf("got %+v, %v; want the password %q", cfg, err, password)
		}
	}
	if err := os.WriteFile(file, []byte("*:*:*:*:first\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	want("first")
	if err := errors.Join(os.Remove(file), syscall.Mkfifo(file, 0o600)); err != nil {
		t.Fatal(err)
	}
	release := func() {
		if writer, err := os.OpenFile(file, os.O_WRONLY|syscall.O_NONBLOCK, 0); err == nil {
			_ = writer.Close()
		}
	}
	defer release()
	defer time.AfterFunc(10*time.Second, release).Stop() // a read that waits then finds no password
	want("first")
}
