package identity_test

import (
	"encoding/binary"
	"os"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// Certificates saved by PowerShell (openssl ... > tls.crt) or Notepad load, and are recognized as the ones in
// use, which renewal requires.
func TestSavedByWindows(t *testing.T) {
	home := identitytest.New(t, "house")
	for program, save := range map[string]func(string) []byte{
		"PowerShell": func(text string) []byte {
			raw := []byte{0xff, 0xfe}
			for _, unit := range utf16.Encode([]rune(text)) {
				raw = binary.LittleEndian.AppendUint16(raw, unit)
			}
			return raw
		},
		"Notepad": func(text string) []byte { return []byte("\ufeff" + text) },
	} {
		f := home.Files(identity.Identity{Kind: identity.Host, Name: "db1"}, hour)
		writeTestFile(t, f.Revoked, home.Revoked(home.Files(identity.Identity{Kind: identity.Host, Name: "db2"}, hour).Cert))
		for _, path := range []string{f.Cert, f.Key, f.CA, f.Revoked} {
			raw, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			writeTestFile(t, path, save(strings.ReplaceAll(string(raw), "\n", "\r\n")))
		}
		if err := identitytest.Open(t, f, identity.Host).InPlace(); err != nil {
			t.Errorf("%s: %v", program, err)
		}
		key, err := home.KeyPEM()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := authority.Read(save(string(home.CertPEM())), save(string(key))); err != nil {
			t.Errorf("%s: %v", program, err)
		}
	}
}
