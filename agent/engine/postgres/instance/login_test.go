//go:build linux

package instance

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// A FIFO stands for a home directory whose NFS server has stopped responding.
func TestHungPasswordFileDelaysNoConnection(t *testing.T) {
	in, file := &Instance{}, filepath.Join(t.TempDir(), ".pgpass")
	in.Cfg.Database, in.Cfg.ReplicationUser, in.Cfg.ReplicationPassfile = "postgres", "u", file
	want := func(password string) {
		t.Helper()
		cfg, err := in.partnerConfig(t.Context(), "db1:5432", "postgres", "")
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

// A promotion cancels the mirror's attempt to follow, and waits for it to end.
func TestRetryOfARefusedLoginEndsWithItsContext(t *testing.T) {
	in, file := &Instance{}, filepath.Join(t.TempDir(), "pass")
	in.Cfg.ReplicationPassfile = file
	if err := syscall.Mkfifo(file, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		// The file opens once the retry reads it. Only a retry that waits for the read sees it end.
		writer, err := os.OpenFile(file, os.O_WRONLY, 0)
		if cancel(); err == nil {
			select {
			case <-t.Context().Done():
			case <-time.After(10 * time.Second):
			}
			_ = writer.Close()
		}
	}()
	refused := errors.New("refused")
	_, err := in.dialWithVerified(ctx, "db1:5432", "", true, refused)
	if !errors.Is(err, refused) || sqlconn.Unreachable(err) || !strings.Contains(err.Error(), file) {
		t.Errorf("got %v; want the refusal, and the name of the file", err)
	}
}
