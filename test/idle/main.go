// Command idle measures what a pair of database servers costs its hosts while nobody uses it.
//
//	go run ./test/idle -for 2m
//
// Each host and each node is a network namespace. Printed is the processor time from /proc, as a share of one core.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	length := flag.Duration("for", 2*time.Minute, "how long to measure")
	settle := flag.Duration("settle", 30*time.Second, "how long a new pair is left alone before")
	programs := flag.String("programs", "", "directory of the programs to run; empty: those of this module are built")
	engine := flag.String("engine", "postgres", "postgres or mariadb")
	flag.Parse()
	if err := measure(ctx, *engine, *settle, *length, *programs); err != nil {
		fmt.Fprintln(os.Stderr, "idle:", err)
		os.Exit(1) //nolint:gocritic // nothing is left to be undone
	}
}

func measure(ctx context.Context, engine string, settle, length time.Duration, programs string) error {
	f, err := fleet.Start(ctx, fleet.Options{
		Engine: engine, Pairs: []string{"payroll"}, Namespaces: true, Programs: programs, Log: os.Stderr,
	})
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WaitArmed(ctx, time.Minute); err != nil {
		return err
	}
	if err := clock.Sleep(ctx, settle); err != nil {
		return err
	}
	primary, mirror, err := f.Pairs[0].Primary()
	if err != nil {
		return err
	}
	hosts := map[string]*fleet.Host{"primary": primary, "mirror": mirror}
	before, began := map[string]fleet.Usage{}, time.Now()
	for role, h := range hosts {
		if before[role], err = h.Usage(); err != nil {
			return err
		}
	}
	if err := clock.Sleep(ctx, length); err != nil {
		return err
	}
	fmt.Println("| host | agent | programs it runs | database | agent's memory |")
	fmt.Println("|---|---:|---:|---:|---:|")
	for _, role := range []string{"primary", "mirror"} {
		now, err := hosts[role].Usage()
		if err != nil {
			return err
		}
		share := func(now, before time.Duration) float64 { return 100 * float64(now-before) / float64(time.Since(began)) }
		was := before[role]
		fmt.Printf("| %s | %.2f %% | %.2f %% | %.2f %% | %.1f MB |\n", role, share(now.Agent, was.Agent),
			share(now.Children, was.Children), share(now.Database, was.Database), float64(now.Resident)/1e6)
	}
	return nil
}
