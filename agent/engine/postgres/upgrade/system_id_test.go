//go:build linux

package upgrade

import (
	"encoding/binary"
	"errors"
	"os"
	"testing"
)

func TestSystemIDMustGrow(t *testing.T) {
	createdAt := func(second uint64) string {
		dir := t.TempDir()
		if err := errors.Join(os.Mkdir(dir+"/global", 0o700),
			os.WriteFile(dir+"/global/pg_control", binary.NativeEndian.AppendUint64(nil, second<<32), 0o600)); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	early, late := createdAt(255), createdAt(256)
	if forward, back := checkSystemIDGrows(early, late), checkSystemIDGrows(late, early); forward != nil || back == nil {
		t.Errorf("forward: %v; back: %v", forward, back)
	}
}
