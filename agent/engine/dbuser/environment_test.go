//go:build linux

package dbuser

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestEnvironmentOfAdoptedServer(t *testing.T) {
	t.Setenv("AGENT_SECRET", "1")
	server := exec.CommandContext(t.Context(), "sh", "-c", "echo; read line")
	server.Env = []string{"BUCKET=a=b", "REGION=old", "PATH=/opt/bin", "HOME=/root", "NOTIFY_SOCKET=/run/notify",
		"WATCHDOG_USEC=1", "WITNESS_TOKEN=1", "LC_ALL=de_DE"}
	stdin, _ := server.StdinPipe()
	stdout, _ := server.StdoutPipe()
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = stdin.Close(); _ = server.Wait() }()
	if _, err := stdout.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "environment")
	if err := SaveEnvironment(file, server.Process.Pid); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file must be private: %v, %v", info, err)
	}
	saved, err := LoadEnvironment(file)
	if err != nil {
		t.Fatal(err)
	}
	got := User{Name: "db", Home: "/var/db"}.EnvironmentWith(saved, map[string]string{"REGION": "new"})
	want := []string{"BUCKET=a=b", "HOME=/var/db", "LANGUAGE=C", "LC_ALL=C.UTF-8", "LOGNAME=db", "PATH=/opt/bin",
		"REGION=new", "USER=db"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCheckEnvironment(t *testing.T) {
	if err := CheckEnvironment(map[string]string{"TZ": "UTC", "EMPTY": ""}); err != nil {
		t.Error(err)
	}
	for name, value := range map[string]string{"": "secret", "A=B": "secret", "LC_ALL": "secret", "A": "secret\x00"} {
		if err := CheckEnvironment(map[string]string{name: value}); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", name, err)
		}
	}
}
