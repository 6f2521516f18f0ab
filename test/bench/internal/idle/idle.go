// Package idle measures the CPU and memory use of an idle pair.
//
//	go run ./test/bench idle -for 2m
//
// Each host and node is a network namespace. CPU time is read from /proc and printed as a share of one core.
package idle

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
	"github.com/witnessd/witnessd/test/internal/report"
)

// Run parses the flags of this mode and measures.
func Run(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("bench idle", flag.ExitOnError)
	length := flags.Duration("for", 2*time.Minute, "how long to measure")
	settle := flags.Duration("settle", 30*time.Second, "delay before measuring")
	programs := flags.String("programs", "", "directory of the programs to run; empty: those of this module are built")
	engine := flags.String("engine", "postgres", "postgres or mariadb")
	_ = flags.Parse(args) // exits on error
	return measure(ctx, *engine, *settle, *length, *programs)
}

func measure(ctx context.Context, engine string, settle, length time.Duration, programs string) error {
	f, err := fleet.StartLab(ctx, fleet.Spec{Options: fleet.Options{
		Engine: engine, Namespaces: true, Programs: programs, Log: os.Stderr,
	}})
	if err != nil {
		return err
	}
	defer f.Close()
	if err := clock.Sleep(ctx, settle); err != nil {
		return err
	}
	primary, mirror, err := f.Pair.Primary()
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
	var table strings.Builder
	fmt.Fprintf(&table, "One run of %.0f s.\n\n%s", length.Seconds(),
		report.FormatHeader("host", "agent", "programs it runs", engine, "agent's memory"))
	for _, role := range []string{"primary", "mirror"} {
		now, err := hosts[role].Usage()
		if err != nil {
			return err
		}
		share := func(now, before time.Duration) float64 { return 100 * float64(now-before) / float64(time.Since(began)) }
		was := before[role]
		fmt.Fprintf(&table, "| %s | %.2f %% | %.2f %% | %.2f %% | %.1f MB |\n", role, share(now.Agent, was.Agent),
			share(now.Children, was.Children), share(now.Database, was.Database), float64(now.Resident)/1e6)
	}
	fmt.Print(&table)
	return report.SaveTable(table.String())
}
