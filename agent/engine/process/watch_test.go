//go:build linux

package process

import (
	"os/exec"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestWatch: an unexpected exit is reported once, and an expected one never.
func TestWatch(t *testing.T) {
	w, err := NewWatcher()
	if err != nil {
		t.Fatal(err)
	}
	inspect := func(how string) (string, bool) { return how + ", inspected", true }
	for _, asked := range []bool{false, true} {
		cmd := exec.CommandContext(t.Context(), "sleep", "60")
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		r, err := NewRun(cmd.Process.Pid, cmd.Process)
		if err != nil {
			t.Fatal(err)
		}
		after := make(chan bool)
		w.Watch(r, inspect, func() { close(after) })
		r.Asked.Store(asked)
		if w.Over(r, true) || !r.Alive() {
			t.Error("reported as exited while running")
		}
		if err := r.Send(unix.SIGKILL); err != nil {
			t.Fatal(err)
		}
		<-after
		if !w.Over(r, false) {
			t.Error("not reported as exited")
		}
		select {
		case exit := <-w.Exits:
			if asked || exit.Run != r.ID || !exit.Stopped ||
				exit.Reason != "the server's process ended (signal: killed), inspected" {
				t.Errorf("requested %v, got %+v", asked, exit)
			}
		default:
			if !asked {
				t.Error("the exit was not reported")
			}
		}
		if err := r.Send(unix.SIGKILL); err != nil {
			t.Errorf("signal a process that is gone: %v", err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "sleep", "60")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	r, err := NewRun(cmd.Process.Pid, nil)
	if err != nil {
		t.Fatal(err)
	}
	w.Watch(r, inspect, func() { t.Error("an exit was reported for a running process") })
	if err := w.Close(); err != nil {
		t.Error(err)
	}
	p, err := Read(cmd.Process.Pid)
	if err != nil || p.Dead() {
		t.Errorf("the process after the watch: %+v, %v", p, err)
	}
	if err := p.Signal(unix.SIGKILL); err != nil {
		t.Error(err)
	}
	if err := AwaitExit([]Process{p}, 10*time.Second); err != nil {
		t.Error(err)
	}
	_ = cmd.Wait()
}
