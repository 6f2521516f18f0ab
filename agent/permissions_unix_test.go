//go:build unix

package agent

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// TestAgentFilesAreClosed: the files that an agent creates pass the permission check, whatever the umask.
func TestAgentFilesAreClosed(t *testing.T) {
	former := syscall.Umask(0)
	defer syscall.Umask(former)
	base := t.TempDir()
	c := config.Config{StateDir: filepath.Join(base, "state"), RunDir: filepath.Join(base, "run"), Insecure: true}
	a, err := New(c, Options{
		Lookup: func(context.Context, string) ([]netip.Addr, error) { return []netip.Addr{partnerAddr}, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	lock, err := a.store.Lock()
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if _, err := resolver.FromContext(a.openResolver(t.Context())).Lookup(t.Context(), "db2"); err != nil {
		t.Fatal(err)
	}
	a.names.Close()
	if err := a.store.Epoch("main").Save(lease.File{Pair: "p", Name: "payroll", Epoch: 1}); err != nil {
		t.Fatal(err)
	}
	if open, err := c.RestrictPermissions(); err != nil || len(open) > 0 {
		t.Errorf("%q, %v", open, err)
	}
	if entries, err := os.ReadDir(c.StateDir); err != nil || len(entries) < 4 {
		t.Errorf("%v, %v: want an id, a lock, the addresses and an epoch file", entries, err)
	}
}
