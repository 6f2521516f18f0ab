package nodecmd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
	"filippo.io/age/armor"
)

// aBackup is a golden backup that every release must be able to read.
const aBackup = "../../../witnessd/testdata/v2/backup.bin"

// TestRestore: an encrypted backup is restored with the matching key. A missing or wrong key is reported, and
// nothing is written.
func TestRestore(t *testing.T) {
	b := newBackups(t)
	for _, tt := range []struct {
		name, snapshot, identity string
		want, refused            string
	}{
		{"plain", aBackup, "", "restored ", ""},
		{"encrypted", b.encrypted, b.key, "restored ", ""},
		{"encrypted, as text", b.text, b.key, "restored ", ""},
		{"one of several keys", b.encrypted, b.keys, "restored ", ""},
		{"without a key", b.encrypted, "", "", "is encrypted: pass --identity KEYFILE with the secret key"},
		{"as text, without a key", b.text, "", "", "is encrypted: pass --identity"},
		{"wrong key", b.encrypted, b.other, "", "no key in " + b.other + " can decrypt the backup"},
		{"key that is not there", b.encrypted, b.key + "x", "", "open the key"},
		{"key that others can read", b.encrypted, b.open, "", "--identity: " + b.open + " is accessible to other users (mode 0644)"},
		{"recipient instead of a key", b.encrypted, b.public, "", "read the key in " + b.public},
		{"key for a plain backup", aBackup, b.key, "", "is not encrypted: check that it is the right file, and omit --identity"},
		{"cut off", b.half, b.key, "", "use another backup"},
		{"head of it", b.head, b.key, "", "use another backup"},
		{"damaged", b.damaged, b.key, "", "use another backup"},
		{"empty", b.empty, "", "", "use another backup"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			data, config := filepath.Join(dir, "data"), filepath.Join(dir, "witnessd.yaml")
			text := fmt.Sprintf("node: n1\ndata_dir: %s\nraft: {advertise: \"n1:7400\"}\napi: {advertise: \"n1:7401\"}\n",
				data)
			if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			args := []string{"restore", "--config", config, "--snapshot", tt.snapshot}
			if tt.identity != "" {
				args = append(args, "--identity", tt.identity)
			}
			out, err := runRoot(t, args...)
			if tt.refused == "" {
				if err != nil || !strings.Contains(out, tt.want) || !strings.Contains(out, "move its data directory away") {
					t.Errorf("got %q, %v; want %q", out, err, tt.want)
				}
				return
			}
			if err == nil || !strings.Contains(err.Error(), tt.refused) {
				t.Errorf("got %q, %v; want %q", out, err, tt.refused)
			}
			if _, err := os.Stat(data); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("something was written: %v", err)
			}
			if err != nil && strings.Contains(out+err.Error(), "AGE-SECRET-KEY") {
				t.Error("the key is printed")
			}
		})
	}
}

func runRoot(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	cmd := Command()
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

// backups are files that TestRestore restores from, and keys.
type backups struct {
	encrypted, text, half, head, damaged, empty string
	key, keys, other, open, public              string
}

func newBackups(t *testing.T) backups {
	t.Helper()
	dir := t.TempDir()
	file := func(name string, mode os.FileMode, content []byte) string {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.WriteFile(path, content, mode), os.Chmod(path, mode)); err != nil {
			t.Fatal(err)
		}
		return path
	}
	plain, err := os.ReadFile(aBackup)
	if err != nil {
		t.Fatal(err)
	}
	key, err := age.GenerateX25519Identity()
	other, errOther := age.GenerateX25519Identity()
	if err := errors.Join(err, errOther); err != nil {
		t.Fatal(err)
	}
	var sealed, text bytes.Buffer
	armored := armor.NewWriter(&text)
	encrypt(t, &sealed, key.Recipient(), plain)
	encrypt(t, armored, key.Recipient(), plain)
	if err := armored.Close(); err != nil {
		t.Fatal(err)
	}
	flipped := bytes.Clone(sealed.Bytes())
	flipped[len(flipped)-20] ^= 1
	secret := "# created by age-keygen\n" + key.String() + "\n"
	return backups{
		encrypted: file("encrypted", 0o600, sealed.Bytes()), text: file("text", 0o600, text.Bytes()),
		half: file("half", 0o600, sealed.Bytes()[:sealed.Len()-30]), head: file("head", 0o600, sealed.Bytes()[:60]),
		damaged: file("damaged", 0o600, flipped), empty: file("empty", 0o600, nil),
		key: file("key", 0o600, []byte(secret)), keys: file("keys", 0o400, []byte(other.String()+"\n"+secret)),
		other: file("other", 0o600, []byte(other.String()+"\n")), open: file("open", 0o644, []byte(secret)),
		public: file("public", 0o600, []byte(key.Recipient().String()+"\n")),
	}
}

func encrypt(t *testing.T, to io.Writer, recipient age.Recipient, plain []byte) {
	t.Helper()
	w, err := age.Encrypt(to, recipient)
	if err == nil {
		_, err = w.Write(plain)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
}
