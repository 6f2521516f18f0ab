package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
	"github.com/witnessd/witnessd/test/workload"
)

const (
	partitionTimeout = 4 * time.Minute
	writeInterval    = 50 * time.Millisecond
	rowsPerWriter    = 10_000 // more than it can write in a partition
	queueDelay       = 300 * time.Millisecond
	// setQueryTimeout makes a client program cancel each statement after 1 s.
	setQueryTimeout = "set query timeout"
)

// partitions cuts the primary off from mirror and witness, but not from clients that cancel their commits.
type partitions struct {
	options
	fleet   *lab.Fleet
	machine *lab.ClientMachine
	writers map[*lab.Host][]writer // by the host that they try first
	cutting atomic.Bool            // see writer.queues
	result  *check.Result          // of all writers
}

// writer is a client that inserts one row after the other.
type writer struct {
	name    string
	command []string
	// retries: it repeats a failed insert once, idempotently. bystander: it has no query timeout.
	retries, bystander bool
	// queues: it pauses from just before the cut until queueDelay after it. On MariaDB, KILL QUERY only has an effect
	// on the commit that began to wait first.
	queues bool

	process *process
	history check.History
}

// listWriters returns the clients, with the page's connection strings. The first can return a query's result.
func (b *builder) listWriters(ctx context.Context, engine string) ([]writer, error) {
	drivers, err := b.drivers(ctx, engine)
	commands := map[string][]string{}
	for _, d := range drivers {
		commands[d.name] = d.command
	}
	if engine == "postgres" {
		return []writer{
			{name: "psycopg", command: commands["libpq"]},
			{name: "JDBC", command: commands["JDBC"]},
			{name: "pgx with a retry", command: commands["pgx"], retries: true},
		}, err
	}
	return []writer{
		{name: "KILL QUERY", command: commands["Connector/C"]},
		{name: "JDBC", command: commands["Connector/J"], queues: true},
		{name: "no timeout", command: commands["Connector/C"], bystander: true, queues: true},
	}, err
}

func runPartitions(
	ctx context.Context, o options, f *lab.Fleet, page lab.ManualPage, result *check.Result,
) (err error) {
	p := &partitions{options: o, fleet: f, writers: map[*lab.Host][]writer{}, result: result}
	if p.machine, err = f.NewClientMachine("clients"); err != nil {
		return err
	}
	hosts := f.Pairs[0].Hosts
	for n, h := range hosts {
		b := &builder{
			page: page, dir: filepath.Join(f.Dir(), "clients-"+h.Name),
			hosts: strings.NewReplacer("db1", ipOf(h), "db2", ipOf(hosts[1-n])),
		}
		if err := errors.Join(os.Mkdir(b.dir, 0o700), p.configureFence(h)); err != nil {
			return err
		}
		if p.writers[h], err = b.listWriters(ctx, o.engine); err != nil {
			return err
		}
	}
	for n := range o.partitions {
		if err := p.runPartition(ctx, n); err != nil {
			return fmt.Errorf("partition %d: %w\n%s", n+1, err, f.AllLogs(30))
		}
	}
	return nil
}

// configureFence restarts the host's agent if the options differ from its defaults.
func (p *partitions) configureFence(h *lab.Host) error {
	if !p.gateFence {
		return nil
	}
	path := filepath.Join(filepath.Dir(h.Path(lab.RunDir)), "witness-agent.yaml")
	config, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	config = regexp.MustCompile(`gate: \{`).ReplaceAll(config, []byte("gate: {exclusive: true, "))
	config = regexp.MustCompile(`(?m)^fence: .*`).ReplaceAll(config, []byte("fence: {level: gate}"))
	if err := os.WriteFile(path, config, 0o600); err != nil {
		return err
	}
	h.RestartAgent()
	return nil
}

// runPartition keeps the clients connected until the former primary is a mirror again, so that they would also receive
// an answer that is delivered late.
func (p *partitions) runPartition(ctx context.Context, n int) error {
	ctx, cancel := context.WithTimeout(ctx, partitionTimeout)
	defer cancel()
	if _, err := p.fleet.WaitArmed(ctx, partitionTimeout); err != nil {
		return err
	}
	primary, mirror, err := p.fleet.Pairs[0].Primary()
	if err != nil {
		return err
	}
	writers := slices.Clone(p.writers[primary])
	for i := range writers {
		writers[i].history = check.History{Engine: p.engine, First: int64(1 + (n*len(writers)+i)*rowsPerWriter)}
		if err := p.connect(ctx, &writers[i]); err != nil {
			return fmt.Errorf("connect %s: %w", writers[i].name, err)
		}
	}
	var stop atomic.Bool
	var running sync.WaitGroup
	errs := make([]error, len(writers))
	for i := range writers {
		running.Go(func() {
			for ; !stop.Load() && errs[i] == nil; time.Sleep(writeInterval) {
				if writers[i].queues && p.cutting.Load() {
					continue
				}
				errs[i] = writers[i].insert(ctx)
			}
		})
	}
	direction := []string{"both ways", "outbound", "both ways", "inbound"}[n%4]
	err = p.failOver(ctx, primary, mirror, direction)
	stop.Store(true)
	running.Wait()
	if err := errors.Join(append(errs, err)...); err != nil {
		return err
	}
	fmt.Printf("partition %2d, %-9s", n+1, direction)
	defer fmt.Println()
	return p.judgeWriters(ctx, mirror, writers)
}

func (p *partitions) connect(ctx context.Context, w *writer) (err error) {
	if w.process, err = startProcess(ctx, p.machine, w.command); err != nil {
		return err
	}
	if err := w.process.retry(ctx, "CREATE TABLE IF NOT EXISTS paid (n bigint PRIMARY KEY)"); err != nil || w.bystander {
		return err
	}
	return w.process.retry(ctx, setQueryTimeout)
}

// insert writes one row, and fails only if the client program does. The row is never marked as canceled, for which the
// checker would permit a loss: withholding must prevent that.
func (w *writer) insert(ctx context.Context) error {
	op := workload.Op{Kind: workload.Insert, ID: w.history.First + int64(len(w.history.Ops)), Start: time.Now()}
	statement := fmt.Sprintf("INSERT INTO paid VALUES (%d)", op.ID)
	_, err := w.process.query(ctx, statement)
	if w.retries && isStatementError(err) {
		_, err = w.process.query(ctx, statement+" ON CONFLICT DO NOTHING")
	}
	op.Finish(err)
	w.history.Ops = append(w.history.Ops, op)
	if isStatementError(err) {
		return nil
	}
	return err
}

// failOver cuts the primary off until the mirror has taken over, and waits until the pair is armed again.
func (p *partitions) failOver(ctx context.Context, primary, mirror *lab.Host, direction string) error {
	// The lab cuts one link at a time. The mirror's comes last, so the partition is complete when commits begin to wait.
	var others []lab.Machine
	for _, node := range p.fleet.Nodes {
		others = append(others, node.Machine())
	}
	others = append(others, mirror.Machine())
	forEachLink := func(do func(from, to lab.Machine) error) (err error) {
		for _, other := range others {
			if direction != "inbound" {
				err = errors.Join(err, do(primary.Machine(), other))
			}
			if direction != "outbound" {
				err = errors.Join(err, do(other, primary.Machine()))
			}
		}
		return err
	}
	time.Sleep(500*time.Millisecond + rand.N(500*time.Millisecond)) // any phase of the heartbeat
	if _, err := p.fleet.WaitArmed(ctx, partitionTimeout); err != nil {
		return err
	}
	p.cutting.Store(true)
	time.Sleep(queueDelay)
	if err := forEachLink(lab.Machine.CutToward); err != nil {
		return err
	}
	time.Sleep(queueDelay)
	p.cutting.Store(false)
	if !testenv.Eventually(ctx, partitionTimeout, func() bool { return mirror.Probe("/primary") }) {
		return fmt.Errorf("%s did not take over", mirror.Name)
	}
	if err := forEachLink(lab.Machine.RestoreToward); err != nil {
		return err
	}
	_, err := p.fleet.WaitArmed(ctx, partitionTimeout)
	return err
}

func (p *partitions) judgeWriters(ctx context.Context, primary *lab.Host, writers []writer) error {
	reader, err := startProcess(ctx, p.machine, p.writers[primary][0].command)
	if err != nil {
		return err
	}
	if err := reader.retry(ctx, "SELECT 1"); err != nil {
		return err
	}
	for _, w := range writers {
		h, rows := &w.history, map[int64]bool{}
		list, err := reader.query(ctx, fmt.Sprintf("SELECT %s FROM paid WHERE n >= %d AND n < %d",
			dialects[p.engine].listRows, h.First, h.First+rowsPerWriter))
		if err != nil {
			return err
		}
		for row := range strings.SplitSeq(list, ",") {
			id, _ := strconv.ParseInt(row, 10, 64) // NULL: no rows
			rows[id] = true
		}
		h.Copies = []workload.Copy{workload.CopyOfRows(rows, h.First)}
		r := check.Judge(h)
		p.result.Lost, p.result.Findings = p.result.Lost+r.Lost, append(p.result.Findings, r.Findings...)
		if fmt.Printf(" | %s: lost %d of %d", w.name, r.Lost, r.Commits); r.Err() != nil {
			fmt.Print(" ", r.Findings)
		}
	}
	return nil
}
