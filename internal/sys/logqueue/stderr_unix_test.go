//go:build unix

package logqueue

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/grpclog"
)

const childVariable = "LOGQUEUE_TEST_CHILD"

// TestMain runs a daemon that ends with a panic on a goroutine that flushes nothing, if the variable is set.
func TestMain(m *testing.M) {
	mode := os.Getenv(childVariable)
	if mode == "" {
		os.Exit(m.Run())
	}
	q := New(os.Stderr)
	log := q.Logger("info", "json")
	if mode == "flood" {
		log.Info("flood", "padding", strings.Repeat("x", 1<<20)) // more than a pipe holds
		for blocked := false; !blocked; time.Sleep(10 * time.Millisecond) {
			q.mu.Lock()
			blocked = q.blocked
			q.mu.Unlock()
		}
	}
	slog.Default().Info("from the standard library")
	grpclog.Error("from gRPC")
	q.Flush(time.Second)
	go panic("planted")
	select {}
}

func TestPanicEndsTheProcess(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	child := func(mode string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, os.Args[0])
		cmd.Env = append(os.Environ(), childVariable+"="+mode)
		return cmd
	}

	out, _ := child("quiet").CombinedOutput()
	for _, want := range []string{`"msg":"from the standard library"`, `from gRPC"}`, "panic: planted"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("a working log lacks %s:\n%s", want, out)
		}
	}

	blocked := child("flood")
	if _, err := blocked.StderrPipe(); err != nil { // never read
		t.Fatal(err)
	}
	if err := blocked.Run(); blocked.ProcessState.ExitCode() != 2 {
		t.Errorf("with a blocked log: got %v, want the exit status of a panic", err)
	}
}
