//go:build long && !race

package main

import (
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/need"
)

func (d *demo) signal(s os.Signal) {
	d.t.Helper()
	if err := d.Process.Signal(s); err != nil {
		d.t.Fatal(err)
	}
}

// TestDemoKilled kills one of two playgrounds, which must not affect the other.
func TestDemoKilled(t *testing.T) {
	killed, d := startDemo(t), startDemo(t)
	killed.signal(os.Kill)
	killed.expectExit(-1)
	d.send("quit")
	d.expect(`^sales +writing to .*, 0 lost`)
	d.expectExit(exitDone)
}

func TestDemoEndings(t *testing.T) {
	// Handling a signal resets it to its default in child processes, even if the tests run under nohup.
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	for _, s := range []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP} {
		d := startDemo(t)
		d.send("pair watch sales")
		d.expect("pair watch")
		d.signal(s)
		d.expectExit(exitInterrupted)
	}
	d := startDemo(t)
	_ = d.out.Close()
	d.send("help")
	d.expectExit(-1) // SIGPIPE, once it reports the error
}

// TestDemoLostRows promotes a mirror that has missed commits.
func TestDemoLostRows(t *testing.T) {
	d := startDemo(t)
	d.send("lose db5", "writer", "lose db4", "start db5")
	d.expect("Started db5")
	// The witness refuses until db5 has reported and db4 is overdue.
	for began := time.Now(); ; time.Sleep(time.Second) {
		out, err := exec.CommandContext(t.Context(), "/bin/sh", d.dir+"/witnessctl", "pair", "failover", "orders",
			"--force", "--epoch=1", "--accept-loss", "--host-off=db4").CombinedOutput()
		if err == nil {
			break
		}
		if time.Since(began) > demoTimeout/2 {
			t.Fatalf("force the failover: %v: %s", err, out)
		}
	}
	d.send("quit")
	d.expect(`^orders +writing to db5; .*, [1-9]\d* lost`)
	d.expectExit(exitDone)
}

func TestDemoKilledWithPostgres(t *testing.T) {
	need.E2E(t)
	d := startDemo(t, "--engine=postgres")
	d.signal(os.Kill)
	d.expectExit(-1)
}
