// Drivers checks the connection strings in docs/guides/clients.md with the real drivers. It connects clients to a
// pair, pulls the primary's cable and leaves it out, and measures when each client can write again. Run it as root
// from the module's root: make nightly RUN=drivers.
//
// With -partitions it instead cuts the primary off from mirror and witness, while the drivers cancel their commits
// after 1 s, and checks that no acknowledged row is lost.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
)

type options struct {
	engine, programs string
	partitions       int
	gateFence        bool
}

func main() {
	var o options
	flag.StringVar(&o.engine, "engine", "postgres", "postgres or mariadb")
	flag.StringVar(&o.programs, "programs", "", "directory with the programs to run, instead of building them")
	flag.IntVar(&o.partitions, "partitions", 0, "test query timeouts in this many partitions, instead of a pulled cable")
	flag.BoolVar(&o.gateFence, "gate-fence", false, "use fence level gate in the partitions (mariadb)")
	slack := flag.Int("slack", 1, "multiplies the time within which clients must write again")
	flag.Parse()
	report.Main(func(ctx context.Context) (report.Verdict, error) {
		var record report.Record
		err := run(ctx, o, time.Duration(*slack)*recoveryTimeout, &record.Result)
		return report.VerdictOf(record), err
	})
}

func run(ctx context.Context, o options, limit time.Duration, result *check.Result) (err error) {
	engine := o.engine
	sql, ok := dialects[engine]
	if !ok {
		return fmt.Errorf("engine %q is neither postgres nor mariadb", engine)
	}
	if o.gateFence && engine != "mariadb" {
		return errors.New("-gate-fence needs -engine mariadb, whose clients use the gates")
	}
	page, err := lab.ReadManual("docs/guides/clients.md")
	if err != nil {
		return err
	}
	f, err := lab.Start(ctx, lab.Options{
		Engine: engine, Pairs: []string{"app"}, Namespaces: true, Gates: engine == "mariadb", Programs: o.programs,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Finish()) }()
	ctx, stopClients := context.WithTimeout(ctx, time.Duration(10+o.partitions)*time.Minute)
	defer stopClients()
	if _, err := f.WaitArmed(ctx, 3*time.Minute); err != nil {
		return err
	}
	primary, mirror, err := f.Pairs[0].Primary()
	if err != nil {
		return err
	}
	if engine == "postgres" {
		_, errUser := primary.SQL(ctx, "CREATE USER app")
		_, errDatabase := primary.SQL(ctx, "CREATE DATABASE app OWNER app")
		if err := errors.Join(errUser, errDatabase); err != nil {
			return err
		}
	}
	if o.partitions > 0 {
		return runPartitions(ctx, o, f, page, result)
	}
	plain, errPlain := f.NewClientMachine("plain")
	tuned, errTuned := f.NewClientMachine("tuned")
	if err := errors.Join(errPlain, errTuned); err != nil {
		return err
	}
	if err := applyKernelSettings(page, tuned); err != nil {
		return err
	}
	// The primary is listed first, which is the worst case: every new connection starts with the lost host.
	b := &builder{page: page, dir: f.Dir(), hosts: strings.NewReplacer("db1", ipOf(primary), "db2", ipOf(mirror))}
	drivers, err := b.drivers(ctx, engine)
	if err != nil {
		return err
	}
	s := &scenario{sql: sql, plain: plain, tuned: tuned}
	if err := s.connect(ctx, drivers); err != nil {
		return err
	}
	if _, err := f.WaitArmed(ctx, time.Minute); err != nil {
		return err
	}
	return s.pullCable(ctx, primary, limit)
}

func ipOf(h *lab.Host) string {
	ip, _, _ := net.SplitHostPort(h.Database)
	return ip
}
