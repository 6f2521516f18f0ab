// Package drills runs repeated drills on a PostgreSQL pair under load, and compares each drill's measurements with
// those of an independent writer outside both hosts.
//
//	go run ./test/bench drills -runs 100
//
// Every other drill simulates a power loss. It needs root: each host and each node is a network namespace. It fails if
// a drill does not finish, if a row is lost or duplicated, or if a measured outage is wrong by more than -off.
package drills

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fleet"
	"github.com/witnessd/witnessd/test/internal/poll"
)

// Run parses the flags of this mode and measures.
func Run(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("bench drills", flag.ExitOnError)
	var d drills
	flags.IntVar(&d.runs, "runs", 100, "how many drills")
	flags.IntVar(&d.clients, "clients", 4, "sessions of pgbench that load the pair meanwhile; 0: none")
	flags.DurationVar(&d.off, "off", 50*time.Millisecond, "how far a measured outage may be from what clients saw")
	flags.DurationVar(&d.limit, "limit", 24*time.Hour, "start no further drill after this time")
	_ = flags.Parse(args) // exits on error
	return d.runAll(ctx)
}

type drills struct {
	runs, clients int
	off, limit    time.Duration

	fleet *fleet.Lab
	pair  *fleet.Pair
	wrong []error
}

// measured is the result of a drill, as its event has it.
type measured struct {
	Degree  string `json:"degree"`
	Primary string `json:"primary"`
	Mirror  string `json:"mirror"`
	AwayMs  int64  `json:"outage_ms"`
	GapMs   int64  `json:"writer_gap_ms"` // of AwayMs, the part in which the drilled host no longer accepted writes
	HomeMs  int64  `json:"home_outage_ms"`
	Rows    int    `json:"rows"`
	Lost    int    `json:"lost"`
	Twice   int    `json:"twice"`
}

func (d *drills) runAll(ctx context.Context) error {
	began := time.Now()
	var err error
	d.fleet, err = fleet.StartLab(ctx, fleet.Spec{Options: fleet.Options{
		Engine: "postgres", Namespaces: true, Log: os.Stderr,
	}})
	if err != nil {
		return err
	}
	defer d.fleet.Close()
	d.pair = d.fleet.Pair
	if d.clients > 0 {
		stop, err := d.pair.Pgbench(ctx, d.clients)
		if err != nil {
			return err
		}
		defer func() {
			tps, err := stop()
			fmt.Printf("load: %.0f transactions a second, outages included (%v)\n", tps, err)
		}()
	}
	outages, offs := map[string][]time.Duration{}, []time.Duration{}
	done := 0
	for ; done < d.runs && time.Since(began) < d.limit && ctx.Err() == nil; done++ {
		how := []string{"--switchover", "--pull-plug"}[done%2]
		m, off, err := d.runDrill(ctx, how)
		if err == nil {
			outages[m.Degree] = append(outages[m.Degree], time.Duration(m.AwayMs)*time.Millisecond)
			outages["home"] = append(outages["home"], time.Duration(m.HomeMs)*time.Millisecond)
			offs = append(offs, off)
			if off > d.off {
				err = fmt.Errorf("an outage was measured %v from what the outside writer saw", off)
			}
		}
		if err != nil {
			d.wrong = append(d.wrong, fmt.Errorf("drill %d (%s): %w", done+1, how, err))
			fmt.Println(d.wrong[len(d.wrong)-1])
			if _, err := d.fleet.WaitArmed(ctx, 5*time.Minute); err != nil {
				d.wrong = append(d.wrong, err)
				break
			}
			continue
		}
		fmt.Printf("drill %d: %+v, off by %v\n", done+1, m, off)
	}
	fmt.Printf("%d drills, %d passed\n", done, done-len(d.wrong))
	for _, what := range []string{"switchover", "plug", "home"} {
		printSummary(what, outages[what])
	}
	printSummary("off", offs)
	return errors.Join(d.wrong...)
}

func printSummary(what string, all []time.Duration) {
	if slices.Sort(all); len(all) > 0 {
		fmt.Printf("%s: median %v, longest %v of %d\n", what, all[len(all)/2], all[len(all)-1], len(all))
	}
}

// runDrill runs one drill on an armed pair. off is the larger error of its two reported outages, compared with
// the outside writer.
func (d *drills) runDrill(ctx context.Context, how string) (m measured, off time.Duration, err error) {
	primary, _, err := d.pair.Primary()
	if err != nil {
		return m, 0, err
	}
	dryRun := func() error { return d.fleet.Command(ctx, "pair", "drill", d.pair.Name) }
	if err := poll.Every(ctx, time.Second, 2*time.Minute, dryRun); err != nil {
		return m, 0, err
	}
	clients, err := d.pair.Run(ctx, primary, d.pair.PlainWriters())
	if err != nil {
		return m, 0, err
	}
	defer clients.Stop()
	output, err := d.fleet.Ctl(ctx, "pair", "drill", d.pair.Name, how, "--confirm", primary.Name)
	if err != nil {
		return m, 0, fmt.Errorf("%w: %s", err, output)
	}
	events, err := d.fleet.Events(ctx, d.pair.Name, 0)
	if err != nil {
		return m, 0, err
	}
	last := slices.IndexFunc(events, func(e *witnessv1.Event) bool {
		return strings.Contains(output, "drill "+e.GetProcedure()) &&
			e.GetKind() == "DRILL_DONE"
	})
	if last < 0 {
		return m, 0, errors.New("no DRILL_DONE event in the history")
	}
	if err := json.Unmarshal([]byte(events[last].GetRequest()), &m); err != nil {
		return m, 0, err
	}
	err = errors.Join(clients.Check(ctx).Err(),
		poll.Want(m.Lost+m.Twice == 0, "the drill's writer has lost %d rows, and %d are duplicated", m.Lost, m.Twice))
	seen := handoverGaps(clients.Answers())
	if err == nil && len(seen) != 2 {
		err = fmt.Errorf("the outside writer has seen %d changes of primary: %v", len(seen), seen)
	}
	if err != nil {
		return m, 0, err
	}
	off = max((seen[0] - time.Duration(m.GapMs)*time.Millisecond).Abs(),
		(seen[1] - time.Duration(m.HomeMs)*time.Millisecond).Abs())
	return m, off, nil
}

// handoverGaps returns the gaps between consecutive acknowledgments from different hosts.
func handoverGaps(answers []fleet.Answer) (all []time.Duration) {
	for i, a := range answers {
		if i > 0 && a.Host != answers[i-1].Host {
			all = append(all, a.At.Sub(answers[i-1].At))
		}
	}
	return all
}
