package witnessd_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"testing"
	"unicode/utf16"

	encryption "filippo.io/age"

	"github.com/witnessd/witnessd/witnessd"
)

// TestKeyFromPowerShell: `age-keygen > backup.key` writes UTF-16 there.
func TestKeyFromPowerShell(t *testing.T) {
	key, err := encryption.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	var backup bytes.Buffer
	w, err := encryption.Encrypt(&backup, key.Recipient())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write([]byte("pairs")); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	typed := []rune("\ufeff# public key\r\n" + key.String() + "\r\n")
	text, err := binary.Append(nil, binary.LittleEndian, utf16.Encode(typed))
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(t.TempDir(), "backup.key")
	if err := os.WriteFile(name, text, 0o600); err != nil {
		t.Fatal(err)
	}
	r, err := witnessd.OpenBackup(&backup, name)
	if err != nil {
		t.Fatal(err)
	}
	if plain, err := io.ReadAll(r); err != nil || string(plain) != "pairs" {
		t.Errorf("got %q, %v", plain, err)
	}
}
