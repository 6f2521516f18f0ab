//go:build linux

package process

import (
	"os"
	"path/filepath"
	"testing"
)

func TestUsageGrows(t *testing.T) {
	const size = 1 << 20
	name := filepath.Join(t.TempDir(), "file")
	before, err := ReadUsage(os.Getpid())
	for now := before; err == nil && (now.CPU == before.CPU || now.Written-before.Written < size); {
		if err = os.WriteFile(name, make([]byte, size), 0o600); err == nil {
			now, err = ReadUsage(os.Getpid())
		}
		if err == nil && (now.Read <= before.Read || now.Written-before.Written < size) {
			t.Fatalf("the usage was %+v, and is %+v", before, now)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}
