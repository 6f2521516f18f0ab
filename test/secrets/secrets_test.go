package secrets

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// TestFinds plants a secret in every place and form that the search knows: an empty result is meaningful only if
// the search works.
func TestFinds(t *testing.T) {
	const secret = "open/sesame+of the forty"
	s := Secrets{}
	if err := s.Add("password", []byte(secret)); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ text, want string }{
		{"nothing", ""},
		{"open/sesame+of the fort", ""},
		{`msg="login failed" password="` + secret + `"`, "password"},
		{"basic " + base64.StdEncoding.EncodeToString([]byte(secret)), "password (in base64)"},
		{"6f70656e2f736573616d652b6f662074686520666f727479", "password (in hex)"},
		{"http://x/?p=open%2Fsesame%2Bof+the+forty", "password (escaped)"},
	} {
		got := strings.Join(s.In([]byte(tt.text)), ", ")
		if tt.want == "" && got != "" || !strings.Contains(got, tt.want) {
			t.Errorf("%q: found %q, want %q", tt.text, got, tt.want)
		}
	}
	if err := s.Add("pin", []byte("1234")); err == nil {
		t.Error("a secret short enough to match by chance was accepted")
	}
}

// TestAddKeys checks that a key's private lines are registered, and those shared with its certificate are not.
func TestAddKeys(t *testing.T) {
	who := identity.Identity{Kind: identity.Host, Name: "db1"}
	file := identitytest.New(t, "house").Files(who, time.Hour).Key
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	s := Secrets{}
	if err := s.AddKeys(filepath.Dir(file)); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(text), "\n")
	for i, secret := range map[int]bool{1: true, 2: true, 3: false} {
		if found := s.In([]byte("key: " + lines[i])); (len(found) > 0) != secret {
			t.Errorf("line %d: found %q, want secret %v", i+1, found, secret)
		}
	}
}

func TestBelow(t *testing.T) {
	dir := t.TempDir()
	s := Secrets{"password": []byte("open/sesame+of the forty")}
	for name, text := range map[string]string{
		"log": "password is open/sesame+of the forty", "sub/holder": "open/sesame+of the forty", "sub/other": "sesame",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	found, err := s.Below(dir, func(path string) bool { return filepath.Base(path) == "holder" })
	if want := []string{"password is in " + filepath.Join(dir, "log")}; err != nil || !slices.Equal(found, want) {
		t.Errorf("found %q, %v; want %q", found, err, want)
	}
}
