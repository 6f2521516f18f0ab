package cli

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"filippo.io/age"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// TestSnapshotEncrypted: each recipient can decrypt the file, even after a node failed midway, and it contains no
// plaintext.
func TestSnapshotEncrypted(t *testing.T) {
	dir := t.TempDir()
	name, list := filepath.Join(dir, "witness.snap.age"), filepath.Join(dir, "recipients")
	ann, ben, other := newKey(t), newKey(t), newKey(t)
	if err := os.WriteFile(list, []byte("# Ben's\n"+ben.Recipient().String()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	state := strings.Repeat("all of the state ", 10_000) // more than one of age's chunks
	withHarness(t, func(c *harness) {
		c.Do("Snapshot", func(call nodetest.Call, send func(proto.Message) error) error {
			half := len(state) / 2
			if call.Node == "w1:7401" {
				half += 1000
			}
			if err := send(&witnessv1.SnapshotResponse{Chunk: []byte(state[:half])}); err != nil || call.Node == "w1:7401" {
				return errNoLeader
			}
			return send(&witnessv1.SnapshotResponse{Chunk: []byte(state[half:])})
		})
		c.expect("snapshot "+name+" --encrypt-to "+ann.Recipient().String()+" --encrypt-to @"+list, exitDone, ", encrypted")
	})
	raw, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(raw, []byte("of the state")) {
		t.Error("the file holds plain text")
	}
	for _, key := range []*age.X25519Identity{ann, ben} {
		plain, err := age.Decrypt(bytes.NewReader(raw), key)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(plain); err != nil || string(got) != state {
			t.Errorf("got %d bytes, %v; want %d", len(got), err, len(state))
		}
	}
	if _, err := age.Decrypt(bytes.NewReader(raw), other); err == nil {
		t.Error("another key can decrypt it")
	}
	info, err := os.Stat(name)
	if err != nil {
		t.Fatal(err)
	}
	if runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
		t.Errorf("the file has mode %v, want 0600", info.Mode())
	}
	withHarness(t, func(c *harness) { // what was received counts, not what age adds
		c.Say("Snapshot")
		c.expect("snapshot "+name+" --encrypt-to @"+list, exitFailed, "empty snapshot")
	})
	withHarness(t, func(c *harness) {
		c.Say("Snapshot", &witnessv1.SnapshotResponse{Chunk: []byte(state)})
		c.expect("snapshot "+name+" -o json --encrypt-to @"+list, exitDone, `"encrypted": true`)
	})
}

// TestRecipients checks that invalid recipients are rejected before any request, without echoing secrets.
func TestRecipients(t *testing.T) {
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return "@" + path
	}
	key := newKey(t)
	hybrid, err := age.GenerateHybridIdentity()
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ name, to, want string }{
		{"nothing", "''", "--encrypt-to"},
		{"access key required", "ann", "age-keygen"},
		{"no file", "@" + filepath.Join(dir, "none"), "no such file"},
		{"empty file", file("empty", "# nobody\n"), "no recipients"},
		{"secret key", key.String(), "this is a secret key"},
		{"secret key in a file", file("secret", "# public key: age1\n"+key.String()+"\n"), "this is a secret key"},
		{"key of SSH", file("ssh", "ssh-ed25519 AAAAC3 ann@desk\n"), "SSH keys are not supported"},
		{"incompatible recipient types",
			file("both", key.Recipient().String()+"\n"+hybrid.Recipient().String()+"\n"), "--encrypt-to"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withHarness(t, func(c *harness) {
				c.expect("snapshot "+filepath.Join(dir, "x")+" --encrypt-to "+tt.to, exitUsage, "usage: ", tt.want)
				if strings.Contains(c.allOutput(), key.String()) {
					t.Error("the secret is printed")
				}
			})
		})
	}
	if all, err := parseRecipients([]string{hybrid.Recipient().String()}); err != nil || len(all) != 1 {
		t.Errorf("%v, %v", all, err)
	}
}

func newKey(t *testing.T) *age.X25519Identity {
	t.Helper()
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	return key
}
