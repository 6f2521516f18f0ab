package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
)

// This file measures the CPU and memory use of an idle pair.
//
//	go run ./test/bench idle -for 2m
//	go run ./test/bench idle -for 5m -against DIR
//
// Each host and node is a network namespace. CPU time is read from /proc and printed as a share of one core.

// runIdle parses the flags of this mode and measures.
func runIdle(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("bench idle", flag.ExitOnError)
	length := flags.Duration("for", 2*time.Minute, "how long to measure")
	settle := flags.Duration("settle", 30*time.Second, "delay before measuring")
	programs := flags.String("programs", "", "directory of the programs to run; empty: those of this module are built")
	engine := flags.String("engine", "postgres", "postgres or mariadb")
	against := flags.String("against", "", "directory of another release's programs, whose pair idles at the same time")
	_ = flags.Parse(args) // exits on error
	releases := []string{*programs}
	if *against != "" {
		releases = append(releases, *against)
	}
	used, err := idleMeasure(ctx, *engine, *settle, *length, releases)
	if err != nil {
		return err
	}
	table := formatTable(*engine, *length, used)
	fmt.Print(table)
	return report.SaveTable(table)
}

// idleMeasure returns what the primary and the mirror of each release have used, in that order.
func idleMeasure(ctx context.Context, engine string, settle, length time.Duration, dirs []string) ([]lab.Usage, error) {
	var hosts []*lab.Host
	for _, programs := range dirs {
		f, err := lab.StartLab(ctx, lab.Spec{Options: lab.Options{
			Engine: engine, Namespaces: true, Programs: programs, Log: os.Stderr,
		}})
		if err != nil {
			return nil, err
		}
		defer f.Close()
		primary, mirror, err := f.Pair.Primary()
		if err != nil {
			return nil, err
		}
		hosts = append(hosts, primary, mirror)
	}
	used := make([]lab.Usage, len(hosts))
	for _, delay := range []time.Duration{settle, length} {
		if err := clock.Sleep(ctx, delay); err != nil {
			return nil, err
		}
		for i, h := range hosts {
			now, err := h.Usage()
			if err != nil {
				return nil, err
			}
			used[i] = lab.Usage{
				Agent: now.Agent - used[i].Agent, Children: now.Children - used[i].Children,
				Database: now.Database - used[i].Database, Resident: now.Resident,
			}
		}
	}
	return used, nil
}

func formatTable(engine string, length time.Duration, used []lab.Usage) string {
	roles := []string{"primary", "mirror", "other release's primary", "other release's mirror"}
	share := func(d time.Duration) float64 { return 100 * d.Seconds() / length.Seconds() }
	var table strings.Builder
	fmt.Fprintf(&table, "One run of %.0f s.\n\n%s", length.Seconds(),
		report.FormatHeader("host", "agent", "programs it runs", engine, "agent's memory"))
	for i, u := range used {
		fmt.Fprintf(&table, "| %s | %.2f %% | %.2f %% | %.2f %% | %.1f MB |\n", roles[i], share(u.Agent), share(u.Children),
			share(u.Database), float64(u.Resident)/1e6)
	}
	if len(used) == len(roles) {
		ratio := func(a, b lab.Usage) float64 { return share(a.Agent+a.Children) / share(b.Agent+b.Children) }
		fmt.Fprintf(&table, "\nThe agent and its programs use %.2f times the other release's CPU on the primary, "+
			"and %.2f times on the mirror.\n", ratio(used[0], used[2]), ratio(used[1], used[3]))
	}
	return table.String()
}
