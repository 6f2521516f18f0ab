package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
	"github.com/witnessd/witnessd/test/testenv"
)

// benchScale, benchClients and benchRate are pgbench's options. Two cores sustain the rate, in transactions per second.
const benchScale, benchClients, benchRate = 10, 8, 500

// compareThroughput prints what being armed costs, as CPU time for each transaction at a fixed rate. That varies much
// less than the highest rate does. The same two server processes run every turn, in the order armed, plain, plain,
// armed, so that neither their history nor a steady drift of the machine favors one side.
func (l *moveLab) compareThroughput(ctx context.Context, runs, seconds int) error {
	if err := l.retirePatroni(ctx); err != nil {
		return err
	}
	// The warm-up takes the full-page writes that follow a checkpoint, and no other checkpoint falls into a turn.
	if err := l.run(ctx, fmt.Sprintf(`export PGHOST=%s PGUSER=postgres
		for h in $PGHOST %s; do
			psql -h $h -c "alter system set checkpoint_timeout = '1d'" -c "alter system set max_wal_size = '8GB'" \
				-c "select pg_reload_conf()"
		done
		pgbench -i -I dtGvp -s %d; pgbench -n -c %d -T %d`,
		l.hosts[0].Machine().Address(), l.hosts[1].Machine().Address(), benchScale, benchClients, 2*seconds)); err != nil {
		return err
	}
	if err := l.awaitArmed(ctx); err != nil {
		return err
	}
	cpu, armed := map[bool][]float64{}, true
	var differences []float64
	for run := range runs {
		first, err := l.runTurn(ctx, armed, seconds)
		if err != nil {
			return err
		}
		armed = !armed
		if err := l.setArmed(ctx, armed); err != nil {
			return err
		}
		// A new agent opens its sessions and runs every check once, which is not the cost of staying armed.
		if _, err := l.runTurn(ctx, armed, 2); err != nil {
			return err
		}
		second, err := l.runTurn(ctx, armed, seconds)
		if err != nil {
			return err
		}
		cpu[!armed], cpu[armed] = append(cpu[!armed], first), append(cpu[armed], second)
		differences = append(differences, cpu[true][run]-cpu[false][run])
		fmt.Fprintf(os.Stderr, "run %d: plain %.0f, armed %.0f µs\n", run+1, cpu[false][run], cpu[true][run])
	}
	plain, _ := report.EstimateMean(cpu[false])
	cost, margin := report.EstimateMean(differences)
	table := fmt.Sprintf(`pgbench at scale %d with %d clients, in %d pairs of turns of %d s.

| at %d transactions per second | CPU |
|---|---|
| each transaction, with plain synchronous replication | %.0f µs |
| each transaction, armed | %.0f µs |
| cost of being armed (95 %% confidence) | %.1f %% ± %.1f |
| the same, for both hosts together | %.3f cores |
`, benchScale, benchClients, runs, seconds, benchRate, plain, plain+cost,
		100*cost/plain, 100*margin/plain, cost*benchRate/1e6)
	fmt.Print(table)
	return report.SaveTable(table)
}

// setArmed starts the agents, or removes them and their fence rules. A paused pair needs no lease and stays
// synchronous, so the servers keep running as they are.
func (l *moveLab) setArmed(ctx context.Context, armed bool) error {
	if armed {
		if err := errors.Join(l.systemctl(ctx, "enable --now witness-agent", l.hosts...),
			l.run(ctx, "witnessctl pair resume "+pairName)); err != nil {
			return err
		}
		return l.awaitArmed(ctx)
	}
	if err := l.run(ctx, "witnessctl pair pause "+pairName+" --reason benchmark"); err != nil {
		return err
	}
	if err := testenv.Poll(ctx, stepTimeout, func() error {
		p, err := l.Get(ctx, pairName)
		if err == nil && p.GetRight() != witnessv1.Right_RIGHT_SOLE {
			return errors.New("the paused primary still needs a lease")
		}
		return err
	}); err != nil {
		return err
	}
	return errors.Join(l.systemctl(ctx, "kill -s KILL witness-agent", l.hosts...),
		l.hosts[0].FlushFilter(), l.hosts[1].FlushFilter())
}

// runTurn returns the CPU time for each transaction, in µs. It fails if the turn did not measure what it should.
func (l *moveLab) runTurn(ctx context.Context, armed bool, seconds int) (float64, error) {
	primary := l.hosts[0]
	before, err := l.Get(ctx, pairName)
	if err != nil {
		return 0, err
	}
	// With a fixed seed and count, every turn has the same transactions at the same times.
	perClient := seconds * benchRate / benchClients
	cpu, err := l.measureCPU(func() error {
		return l.run(ctx, fmt.Sprintf("pgbench -h %s -U postgres -n -c %d -R %d -t %d --random-seed 1 postgres",
			primary.Machine().Address(), benchClients, benchRate, perClient))
	})
	if err != nil {
		return 0, err
	}
	after, err := l.Get(ctx, pairName)
	if err != nil {
		return 0, err
	}
	if armed && (after.GetRight() != witnessv1.Right_RIGHT_LEASED || after.GetRevision() != before.GetRevision()) {
		return 0, errors.New("the pair was not armed throughout the turn")
	}
	// A server that the agent had restarted would have its configuration file.
	return float64(cpu.Microseconds()) / float64(perClient*benchClients), errors.Join(checkSynchronous(ctx, primary),
		primary.CheckSQL(ctx, "show config_file", dataDir(primary)+"/postgresql.conf"))
}

// measureCPU returns the CPU time of the whole machine during work, so that the kernel's packet filter counts too.
// It leaves out the witness, which runs elsewhere in production.
func (l *moveLab) measureCPU(work func() error) (time.Duration, error) {
	began := time.Now()
	before, errBefore := l.readExcludedCPU()
	err := work()
	after, errAfter := l.readExcludedCPU()
	return time.Since(began)*time.Duration(runtime.NumCPU()) - (after - before), errors.Join(errBefore, err, errAfter)
}

// readExcludedCPU returns how long the CPUs were idle or ran the witness. The kernel measures idle time exactly, but
// only samples busy time.
func (l *moveLab) readExcludedCPU() (time.Duration, error) {
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	var busy, idle, ioWait int64
	if _, err := fmt.Sscanf(string(stat), "cpu %d %d %d %d %d", &busy, &busy, &busy, &idle, &ioWait); err != nil {
		return 0, fmt.Errorf("parse /proc/stat: %w", err)
	}
	sum := time.Duration(idle+ioWait) * 10 * time.Millisecond
	for _, n := range l.Nodes {
		own, _, err := lab.CPUTime(n.Pid())
		if err != nil {
			return 0, err
		}
		sum += own
	}
	return sum, nil
}
