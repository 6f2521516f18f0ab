//go:build long && !race

package main

import (
	"os"
	"os/signal"
	"syscall"
	"testing"

	"github.com/witnessd/witnessd/internal/test/need"
)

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
	d.send("lose db5", "writer", "lose db4", "start db5", "sleep 5s",
		"pair failover orders --force --epoch 1 --accept-loss --host-off db4", "quit")
	d.expect(`^orders +writing to db5; .*, [1-9]\d* lost`)
	d.expectExit(exitDone)
}

func TestDemoKilledWithPostgres(t *testing.T) {
	need.E2E(t)
	d := startDemo(t, "--engine=postgres")
	d.signal(os.Kill)
	d.expectExit(-1)
}
