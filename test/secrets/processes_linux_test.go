package secrets

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// TestWatch: a process is found by its command line and by its environment.
func TestWatch(t *testing.T) {
	s := Secrets{"password": []byte("open/sesame+of the forty"), "token": []byte("abracadabra-abracadabra")}
	cmd := exec.CommandContext(t.Context(), "sleep", "10")
	cmd.Args[0] = "sleep --password=open/sesame+of the forty"
	cmd.Env = append(os.Environ(), "TOKEN=abracadabra-abracadabra")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	found, _ := s.Watch(t.Context()).Found()
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait()
	for _, want := range []string{"password is on a command line of", "token is in the environment of"} {
		if !slices.ContainsFunc(found, func(f string) bool { return strings.HasPrefix(f, want) }) {
			t.Errorf("found %q, want %q", found, want)
		}
	}
}
