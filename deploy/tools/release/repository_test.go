package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const testKey = "packages@example.com"

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustRun(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return string(out)
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	check(t, err)
	return string(content)
}

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o755))
	check(t, os.WriteFile(path, []byte(content), 0o644))
}

// useKeyring gives the test an empty GnuPG keyring.
func useKeyring(t *testing.T) {
	t.Setenv("GNUPGHOME", t.TempDir())
	t.Cleanup(func() { check(t, exec.Command("gpgconf", "--kill", "gpg-agent").Run()) })
}

// createKey creates a key that dates from 2024, which is after the commit of buildPlaceholders.
func createKey(t *testing.T, name, algorithm, lifetime string) {
	mustRun(t, "gpg", "--batch", "--passphrase=", "--faked-system-time=20240101T000000!", "--quick-generate-key", name,
		algorithm, "sign", lifetime)
}

// buildPlaceholders returns the directory of an early release for all targets, with text files as programs.
func buildPlaceholders(t *testing.T, key string) string {
	early := version{number: "0.0.0-rc.1", time: time.Unix(1700000000, 0)}
	r := release{version: early, out: t.TempDir(), work: t.TempDir()}
	if key != "" {
		var err error
		r.key, err = findKey(t.Context(), key, r.version.time)
		check(t, err)
	}
	for _, name := range programs {
		for _, ending := range []string{".1", ".bash", ".zsh", ".fish"} {
			writeFile(t, filepath.Join(r.work, name+ending), ending)
		}
		for _, target := range targets {
			writeFile(t, filepath.Join(r.binaryDir(target), name), target.String())
		}
	}
	check(t, r.writeRepositories(t.Context(), targets))
	check(t, r.writeChecksums(t.Context()))
	return r.out
}

func TestSignedReleaseIsReproducible(t *testing.T) {
	t.Chdir("../../..")
	useKeyring(t)
	createKey(t, testKey, "rsa2048", "never")
	first := buildPlaceholders(t, testKey)
	time.Sleep(time.Second) // the resolution of the dates in packages and signatures
	mustRun(t, "diff", "-r", first, buildPlaceholders(t, testKey))
	t.Chdir(first)
	for _, signature := range []string{"SHA256SUMS.asc", "InRelease", "repodata/repomd.xml.asc"} {
		mustRun(t, "gpg", "--verify", signature)
	}
	if out := mustRun(t, "sha256sum", "-c", "SHA256SUMS"); !strings.Contains(out, "repodata/repomd.xml: ") {
		t.Errorf("the checksums omit the yum repository:\n%s", out)
	}
	check(t, resetOutputDir(first))
}

func TestUnusableKeys(t *testing.T) {
	useKeyring(t)
	createKey(t, testKey, "ed25519", "never")
	createKey(t, "old@example.com", "ed25519", "1d")
	for name, want := range map[string]string{"old@": "expired", "example.com": "several keys", "nobody": "nobody"} {
		if _, err := findKey(t.Context(), name, time.Unix(0, 0)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("key %s: got %v, want %q", name, err, want)
		}
	}
}
