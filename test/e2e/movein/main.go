// Command movein compares witnessd with Patroni on the same servers and with the same client. It prints the write
// downtime of three faults or, with -throughput, what being armed costs beside plain synchronous replication.
//
// Its tests, which need -tags long, follow docs/getting-started/from-patroni.md. Everything needs root and Debian's
// patroni and etcd-server; the tests also need repmgr and pg_auto_failover.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"

	"github.com/witnessd/witnessd/test/report"
)

func main() {
	runs := flag.Int("runs", 3, "repetitions of each fault, or pairs of turns with -throughput")
	throughput := flag.Bool("throughput", false, "measure pgbench instead of faults")
	seconds := flag.Int("seconds", 3, "length of one turn of pgbench")
	programs := flag.String("programs", "", "`directory` with this module's binaries (default: build them)")
	flag.Parse()
	if *runs < 1 || *seconds < 1 || *throughput && *runs < 2 {
		fmt.Fprintln(os.Stderr, "-runs and -seconds must be positive, and -throughput needs at least 2 runs")
		os.Exit(2)
	}
	compare := func(ctx context.Context, l *moveLab) error {
		if *throughput {
			return l.compareThroughput(ctx, *runs, *seconds)
		}
		return l.compareDowntime(ctx, *runs)
	}
	report.Main(func(ctx context.Context) (report.Verdict, error) {
		return report.Passed, measure(ctx, *programs, compare)
	})
}

// measure runs a comparison on a new Patroni cluster of two members.
func measure(ctx context.Context, programs string, compare func(context.Context, *moveLab) error) error {
	l, err := newLab(ctx, programs, 2)
	if err != nil {
		return err
	}
	defer l.Close()
	if err = l.startPatroni(ctx); err == nil {
		err = compare(ctx, l)
	}
	if err != nil {
		return fmt.Errorf("%w\n%s", err, l.readLogs(ctx))
	}
	return nil
}
