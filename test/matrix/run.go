package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fleet"
)

// matrix is one invocation: its options, current fleet and results.
type matrix struct {
	options options
	out     io.Writer
	results results

	fleet   *fleet.Fleet // nil: not running
	lab     lab
	profile string       // in force
	pairs   atomic.Int32 // of draws, so far
}

func (m *matrix) printf(format string, args ...any) { _, _ = fmt.Fprintf(m.out, format+"\n", args...) }

func (m *matrix) close() {
	if m.fleet != nil {
		m.fleet.Close()
		m.fleet = nil
	}
}

// Disk sizes in MB. The WAL disk is larger than what PostgreSQL retains.
const (
	diskMB = 400
	walMB  = 1500
)

// ensureFleet provides an armed pair in the given lab.
func (m *matrix) ensureFleet(ctx context.Context, l lab, profile string) error {
	if m.fleet != nil && m.lab != l {
		m.close()
	}
	if m.fleet == nil {
		opts := fleet.Options{
			Engine: m.options.engine, Pairs: []string{"payroll"}, Log: m.out, Keep: m.options.keep, Namespaces: true,
			Programs: m.options.programs, Lines: l.Lines, Clocks: l.Clocks, Gates: l.Gates,
			Address: l.Address, Bouncer: l.Bouncer, RunInMemory: true,
		}
		if m.options.machineDisks && !l.Clocks && !l.Disks {
			opts.MachineDisks, opts.RunInMemory = true, false
		}
		if l.Clocks {
			opts.Programs = "" // prebuilt binaries cannot use a stepped clock
		}
		if l.Disks {
			opts.DiskMB = diskMB
			if opts.Engine == onPostgres {
				opts.WalMB = walMB
			}
		}
		f, err := fleet.Start(ctx, opts)
		if err != nil {
			return err
		}
		m.fleet, m.lab, m.profile = f, l, "default"
		if m.options.busy {
			if err := f.LoadCPUs(ctx, runtime.NumCPU()); err != nil {
				return err
			}
		}
	}
	if _, err := m.fleet.WaitArmed(ctx, time.Duration(m.options.slack)*time.Minute); err != nil {
		return errors.Join(err, m.saveLogs("start"))
	}
	return m.setProfile(ctx, profile)
}

// setProfile changes the timing profile and waits until all leases of the old one have expired.
func (m *matrix) setProfile(ctx context.Context, profile string) error {
	if profile == "" {
		profile = "default"
	}
	if profile == m.profile {
		return nil
	}
	name := m.fleet.Pairs[0].Name
	if out, err := m.fleet.Ctl(ctx, "pair", "set", name, "--profile", profile); err != nil {
		return fmt.Errorf("set profile %s: %w: %s", profile, err, out)
	}
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end) && ctx.Err() == nil; {
		p, err := m.fleet.Get(ctx, name)
		if err == nil && p.GetLongestLease().AsDuration() == p.GetPolicy().GetLease().AsDuration() && fleet.Armed(p) {
			m.profile = profile
			return clock.Sleep(ctx, time.Second)
		}
		time.Sleep(100 * time.Millisecond)
	}
	return fmt.Errorf("profile %s was not in force within 30 s", profile)
}

// run holds one or more faults and their observed effects.
type run struct {
	fleet           *fleet.Fleet
	pair            *fleet.Pair
	primary, mirror *fleet.Host // before the fault
	leader          *fleet.Node
	before          *witnessv1.Pair
	sequence        uint64 // of the last event before
	list            []*fleet.Client
	clients         *fleet.Clients
	stopLoad        func() (float64, error) // nil: there is none
	watch           *watch
	owners          *fleet.Owners // of the virtual address; nil: there is none
	pooled          *fleet.Pooled // nil: there is none
	slack           int           // multiplier for the downtime limits

	began    time.Time
	serves   time.Time // when writes must resume; zero: at the repair
	repaired time.Time
	output   string // of witnessctl
	notes    []string
	broken   []string
}

func (r *run) addNote(format string, args ...any) {
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

func (r *run) addFailure(format string, args ...any) {
	r.broken = append(r.broken, fmt.Sprintf(format, args...))
}

func (r *run) host(which component) *fleet.Host {
	if which == theMirror {
		return r.mirror
	}
	return r.primary
}

func (r *run) partner(of component) component {
	if of == theMirror {
		return thePrimary
	}
	return theMirror
}

// expectWrites records that writes must resume now, before everything is repaired.
func (r *run) expectWrites(err error) {
	if err != nil {
		r.addFailure("%v", err)
	}
	r.serves = time.Now()
}

// markRepaired records the time of the repair, for injections that continue after it.
func (r *run) markRepaired() { r.repaired = time.Now() }

// runRow runs a row once, adds its result and leaves an armed pair, or none. An error means that nothing could be
// measured.
func (m *matrix) runRow(ctx context.Context, w row, number string) error {
	profile := w.profile
	if profile == "" {
		profile = m.options.profile
	}
	if err := m.ensureFleet(ctx, w.lab, profile); err != nil {
		return err
	}
	if w.prepare != nil {
		undo, err := m.prepareHost(ctx, w)
		if err != nil {
			return err
		}
		defer undo()
	}
	r, err := m.beginRun(ctx, w)
	if err != nil {
		return err
	}
	inject := w.inject
	if inject == nil {
		inject = injectFor(w.fault, w.lasts)
	}
	res, err := m.measureOne(ctx, r, w, inject)
	if err != nil {
		return err
	}
	res.Row = m.options.resultName(w)
	return m.recordResult(res, fmt.Sprintf("%-22s %5s", w.flag, number))
}

// prepareHost prepares the primary's host for a row. If the undo fails, the fleet is discarded.
func (m *matrix) prepareHost(ctx context.Context, w row) (undo func(), err error) {
	primary, _, err := m.fleet.Pairs[0].Primary()
	if err != nil {
		return nil, err
	}
	back, err := w.prepare(ctx, primary)
	if err == nil {
		_, err = m.fleet.WaitArmed(ctx, time.Duration(m.options.slack)*time.Minute)
	}
	if err != nil {
		return nil, fmt.Errorf("prepare %s: %w", primary.Name, err)
	}
	return func() {
		if m.fleet == nil {
			return
		}
		if err := back(); err != nil {
			m.printf("    undo what was prepared: %v", err)
			m.close()
		}
	}, nil
}

// injectFor injects a fault, waits and repairs it.
func injectFor(f fault, lasts time.Duration) injection {
	return func(ctx context.Context, r *run) error {
		repair, err := f(ctx, r)
		if err != nil {
			if repair != nil {
				err = errors.Join(err, repair())
			}
			return err
		}
		if err := clock.Sleep(ctx, lasts); err != nil || repair == nil {
			return err
		}
		return repair()
	}
}

// beginRun records the initial state and starts the clients.
func (m *matrix) beginRun(ctx context.Context, w row) (*run, error) {
	r := &run{fleet: m.fleet, pair: m.fleet.Pairs[0], slack: m.options.slack}
	var err error
	if r.primary, r.mirror, err = r.pair.Primary(); err != nil {
		return nil, err
	}
	if r.leader, err = m.fleet.Leader(ctx); err != nil {
		return nil, err
	}
	if err := r.recordBaseline(ctx); err != nil {
		return nil, err
	}
	if w.lab.Address {
		if r.owners, err = r.pair.WatchAddress(ctx); err != nil {
			return nil, err
		}
	}
	if w.load > 0 {
		if err := r.startLoad(ctx, w.load); err != nil {
			return nil, err
		}
	}
	if w.pooled > 0 {
		if r.pooled, err = r.pair.RunPooled(ctx, w.pooled); err != nil {
			return nil, err
		}
		_ = clock.Sleep(ctx, 2*time.Second)
	}
	if r.list = r.pair.Writers(); w.clients != nil {
		r.list = w.clients(r.pair)
	}
	if r.clients, err = r.pair.Run(ctx, r.primary, r.list); err != nil {
		return nil, err
	}
	if err := r.waitForClients(ctx); err != nil {
		r.endWork()
		return nil, err
	}
	r.watch = watchPair(ctx, m.fleet, r.pair.Name)
	return r, nil
}

// recordBaseline saves the pair's record and the sequence of its last event.
func (r *run) recordBaseline(ctx context.Context) error {
	var err error
	if r.before, err = r.fleet.Get(ctx, r.pair.Name); err != nil {
		return err
	}
	events, err := r.fleet.Events(ctx, r.pair.Name, 0)
	if len(events) > 0 {
		r.sequence = events[len(events)-1].GetSequence()
	}
	return err
}

// startLoad starts background load. Downtime is still measured by the writers.
func (r *run) startLoad(ctx context.Context, sessions int) error {
	var err error
	if r.stopLoad, err = r.pair.Load(ctx, sessions); err != nil {
		return err
	}
	return clock.Sleep(ctx, 3*time.Second)
}

// endWork stops the load and the clients.
func (r *run) endWork() {
	r.clients.Stop()
	if r.owners != nil {
		r.owners.Stop()
	}
	if r.stopLoad == nil {
		return
	}
	tps, err := r.stopLoad()
	r.stopLoad = nil
	if err != nil {
		r.addFailure("load: %v", err)
	}
	r.addNote("load: %.0f transactions a second", tps)
}

// waitForClients waits until every client of the primary has had a response, plus one second.
func (r *run) waitForClients(ctx context.Context) error {
	unanswered := ""
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end) && ctx.Err() == nil; {
		had := map[*fleet.Client]bool{}
		for _, a := range r.clients.Answers() {
			had[a.Client] = true
		}
		unanswered = ""
		for _, c := range r.list {
			if !had[c] && c.Name != r.mirror.Name {
				unanswered = fmt.Sprintf("%s, %v to %v", placeOf(c), c.Work, c.To)
			}
		}
		if unanswered == "" {
			return clock.Sleep(ctx, time.Second)
		}
		time.Sleep(50 * time.Millisecond)
	}
	return fmt.Errorf("a client was not answered within 30 s before the fault: %s", unanswered)
}

// measureOne injects the fault, waits until the pair is armed, stops the clients and judges the run.
func (m *matrix) measureOne(ctx context.Context, r *run, w row, inject injection) (result, error) {
	defer r.watch.stop()
	defer r.endWork()
	r.began = time.Now()
	if err := inject(ctx, r); err != nil {
		return result{}, err
	}
	if r.repaired.IsZero() {
		r.repaired = time.Now()
	}
	redundancy, err := r.watch.armedFrom(ctx, r.repaired)
	if ctx.Err() != nil {
		return result{}, ctx.Err()
	}
	if err != nil {
		r.addFailure("%v", err)
	}
	until := time.Now()
	if w.clients != nil { // a resumed server may still answer its old sessions
		_ = clock.Sleep(ctx, time.Until(r.repaired.Add(lateAnswerTimeout)))
	}
	if w.check != nil {
		w.check(ctx, r)
	}
	r.endWork()
	s := r.collectObservation(ctx, until)
	res := s.judge(w.decision)
	res.Redundancy = redundancy.Milliseconds()
	if err != nil {
		res.Redundancy = -1
	}
	if w.clients != nil {
		r.judgePlaces(w.cuts)
		if w.decision.epoch == stays {
			r.judgeSessions()
		}
	}
	if w.badLine && res.Late > 0 {
		r.addNote("%d answers arrived after the other host's first", res.Late)
	} else if res.Late > 0 {
		r.addFailure("%d commits were released after the other host had acknowledged some", res.Late)
	}
	res.Lost = r.countLostRows(ctx)
	res.Broken, res.Notes = r.broken, r.notes
	return res, ctx.Err() // an interrupted run must not be saved as a failure
}

// lateAnswerTimeout is how long clients at several locations are watched after the repair.
const lateAnswerTimeout = 8 * time.Second

// collectObservation gathers the input for judging the run.
func (r *run) collectObservation(ctx context.Context, until time.Time) observation {
	s := observation{primary: r.primary.Name, began: r.began, repaired: r.repaired, until: until}
	if !r.serves.IsZero() {
		s.repaired = r.serves
	}
	for _, a := range r.clients.Answers() {
		if a.Client.Work == fleet.Commits {
			s.acks = append(s.acks, ack{
				host: a.Host, sent: a.Sent, at: a.At, outside: a.Client.Place.On == nil, user: !a.Client.Direct(),
			})
		}
	}
	for after := r.sequence; ; {
		events, err := r.fleet.Events(ctx, r.pair.Name, after)
		if err != nil {
			r.addFailure("read the history: %v", err)
		}
		for _, e := range events {
			s.facts = append(s.facts, event{kind: e.GetKind(), host: e.GetHost()})
			after = e.GetSequence()
		}
		if len(events) == 0 {
			return s
		}
	}
}

// countLostRows looks for every acknowledged row on both hosts.
func (r *run) countLostRows(ctx context.Context) int {
	n := 0
	for _, h := range r.pair.Hosts {
		missing, err := missingAt(ctx, r.clients, h)
		if err != nil {
			r.addFailure("%v", err)
		}
		if missing > 0 {
			r.addFailure("%d acknowledged rows are missing at %s", missing, h.Name)
		}
		n += missing
	}
	return n
}

// missingAt counts the acknowledged rows that a host lacks. It retries while the count falls, and a few times
// more: a mirror may have a replay backlog, and a busy host may respond late.
func missingAt(ctx context.Context, clients *fleet.Clients, h *fleet.Host) (missing int, err error) {
	before := -1
	for tries := 0; tries < 5; tries++ {
		missing, err = clients.Lost(ctx, h)
		switch {
		case err != nil:
		case missing == 0:
			return 0, nil
		case missing < before:
			tries = 0
		}
		if err == nil {
			before = missing
		}
		time.Sleep(time.Second)
	}
	return missing, err
}

// recordResult saves and prints a result, and keeps the logs of a failed run.
func (m *matrix) recordResult(res result, name string) error {
	m.results.Runs = append(m.results.Runs, res)
	m.printf("%s  outage %6d ms  users %6d ms  lost %d  twice %d  armed after %6d ms  moves %d  %s", name, res.Outage,
		res.Users, res.Lost, res.Twice, res.Redundancy, res.Moves, res.Faults)
	for _, n := range res.Notes {
		m.printf("    %s", n)
	}
	for _, b := range append(slices.Clone(res.Wrong), res.Broken...) {
		m.printf("    BROKEN: %s", b)
	}
	var err error
	if m.options.json != "" {
		err = m.results.write(m.options.json)
	}
	if res.hasFailed(m.options.slack) {
		m.printf("    %s", strings.Join(res.Steps, " "))
		err = errors.Join(err, m.saveLogs(fmt.Sprintf("%s-%d", res.Row, len(m.results.Runs))))
	}
	if res.Redundancy < 0 {
		// Give the next run a fresh fleet.
		m.close()
	}
	return err
}

// saveLogs keeps all logs of the fleet.
func (m *matrix) saveLogs(name string) error {
	if m.options.logs == "" || m.fleet == nil {
		return nil
	}
	return m.fleet.SaveLogs(filepath.Join(m.options.logs, name), m.fleet.Pairs[0])
}

func lastLine(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return lines[len(lines)-1]
}
