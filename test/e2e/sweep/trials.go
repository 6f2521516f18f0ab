//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

// pairs runs trials, each on a new pair, all under one witness.
type pairs struct {
	options
	fleet    *lab.Fleet
	admin    witnessv1.AdminServiceClient
	template string
	count    atomic.Int32
}

// runTrial runs one trial and judges it.
func (p *pairs) runTrial(ctx context.Context, t trial) result {
	r, err := p.startPair(ctx, t)
	if err != nil {
		return judgeEvidence(t, evidence{err: err})
	}
	switch {
	case !r.awaitReady(ctx, 0):
	case t.kind() == kindSetting:
		r.trySettings(ctx)
	case t.kind() == kindDirectory:
		r.tryDirectory(ctx)
	default:
		r.trySteps(ctx)
	}
	r.clients.Stop()
	if err := p.fleet.TakeCrashes(r.pair); err != nil {
		r.checked.Findings = append(r.checked.Findings, check.Finding{Class: check.Safety, Text: err.Error()})
	}
	if judgeEvidence(t, r.evidence).Outcome == failed && p.logs != "" {
		dir := logDir(p.logs, t)
		r.err = errors.Join(r.err, p.fleet.SaveLogs(dir, r.pair), r.history.Write(filepath.Join(dir, "history.jsonl")))
	}
	r.err = errors.Join(r.err, p.fleet.Retire(r.pair))
	return judgeEvidence(t, r.evidence)
}

// startPair creates a pair, with the trial's settings in its configuration files, and starts the client.
func (p *pairs) startPair(ctx context.Context, t trial) (*pairRun, error) {
	made := lab.Setup{Template: p.template, Separate: true, Outside: p.engine == "postgres"}
	for i := range made.Lines {
		made.Lines[i] = p.db.configLines(nil)
		if t.kind() == kindSetting && t.On.includes(i) {
			made.Lines[i] = p.db.configLines(t.Faults)
		}
	}
	if t.kind() == kindDirectory {
		made.OwnDisk = lab.Directory(t.Faults[0].name())
		if !slices.Contains(lab.Directories(), made.OwnDisk) {
			return nil, fmt.Errorf("directory %q must be one of %v", made.OwnDisk, lab.Directories())
		}
	}
	pair, err := p.fleet.AddPair(ctx, fmt.Sprintf("p%d", p.count.Add(1)), made)
	if err != nil {
		if pair != nil {
			err = errors.Join(err, p.fleet.Retire(pair))
		}
		return nil, err
	}
	a, b := pair.Hosts[0], pair.Hosts[1]
	servers := map[string]endpoint{a.Name: p.db.hostEndpoint(a), b.Name: p.db.hostEndpoint(b)}
	r := &pairRun{
		pairs: p, trial: t, pair: pair, primary: a, mirror: b, healthySince: time.Now(),
		clients: p.newClients(writeInterval, servers), history: check.History{Engine: p.engine, First: 1},
	}
	r.clients.Start(ctx, a.Name)
	return r, nil
}

// faultyHosts returns the hosts that get the trial's faults.
func (r *pairRun) faultyHosts() []*lab.Host {
	var hosts []*lab.Host
	for i, h := range r.pair.Hosts {
		if r.trial.On.includes(i) {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// loseEachHost loses one role, lets that host rejoin and loses the other role. A host with the faults survives the
// first loss, because its restart may undo the faults or reveal them. prepare runs before each loss.
func (r *pairRun) loseEachHost(ctx context.Context, prepare func() bool) {
	first, second := r.losePrimary, r.loseMirror
	if r.trial.On == onPrimary {
		first, second = second, first
	}
	// The agents' checks run late on a busy machine, too.
	hold := readyFor + scale(time.Second, r.slack-1)
	_ = prepare() && r.awaitReady(ctx, hold) && first(ctx, 0) && r.rejoin(ctx) &&
		prepare() && r.awaitReady(ctx, hold) && second(ctx, 0)
}

func (r *pairRun) trySettings(ctx context.Context) {
	r.loseEachHost(ctx, func() bool {
		timeout := 2 * scale(queryTimeout, r.slack)
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		for _, h := range r.faultyHosts() {
			err := testenv.Poll(ctx, timeout, func() error { // it may meet a restart or a terminated session
				admin, err := r.db.connectAdmin(ctx, r.db.hostEndpoint(h))
				if err != nil {
					return err
				}
				defer admin.Close()
				return r.db.setLive(ctx, admin, r.trial.Faults)
			})
			if err != nil {
				r.err = fmt.Errorf("change the settings on %s: %w", h.Name, err)
				return false
			}
		}
		return true
	})
}

// directoryTrials returns every directory with every fault on either host.
func directoryTrials() []trial {
	var trials []trial
	for _, dir := range lab.Directories() {
		for _, condition := range []string{dirFull, dirReadOnly, dirUnreadable} {
			for _, on := range []placement{onPrimary, onMirror} {
				trials = append(trials, trial{Faults: []fault{newFault(kindDirectory, string(dir), condition)}, On: on})
			}
		}
	}
	return trials
}

func (r *pairRun) tryDirectory(ctx context.Context) {
	// The agents save their epoch files just after the pair is armed. The fault must not race with that.
	if !r.awaitReady(ctx, scale(time.Second, r.slack)) {
		return
	}
	f := r.trial.Faults[0]
	for _, h := range r.faultyHosts() {
		if dir := lab.Directory(f.name()); dir == lab.DataDir || dir == lab.WALDir {
			r.damaged = h
		}
		switch f.value() {
		case dirFull:
			r.err = h.FillDisk()
		case dirReadOnly:
			r.err = h.DiskReadOnly()
		case dirUnreadable:
			r.err = h.DiskUnreadable()
		default:
			r.err = fmt.Errorf("a directory can be %s, %s or %s", dirFull, dirReadOnly, dirUnreadable)
		}
		if r.err != nil {
			return
		}
	}
	r.loseEachHost(ctx, func() bool { return true })
	// The applier needs tmpdir only for a large transaction, so a failover may succeed by luck.
	if r.engine == "mariadb" && f.name() == "tmp" && r.trial.On == onMirror && !r.blocked {
		r.err = errors.Join(r.err, errors.New("the pair was ready although its mirror had no usable tmpdir"))
	}
}

// stepTrials starts a pair to learn from its agents which steps there are. Required steps are tried one by one, because
// the first that fails ends its path.
func (p *pairs) stepTrials(ctx context.Context) ([]trial, error) {
	r, err := p.startPair(ctx, trial{On: onBoth})
	if err != nil {
		return nil, err
	}
	ready := r.awaitReady(ctx, 0)
	r.clients.Stop()
	entries, err := os.ReadDir(r.mirror.FaultsDir())
	if err := errors.Join(err, r.err, p.fleet.Retire(r.pair)); err != nil {
		return nil, err
	}
	if !ready {
		return nil, fmt.Errorf("a pair without faults is not ready: %s", r.blockers)
	}
	var files []string
	for _, e := range entries {
		files = append(files, e.Name())
	}
	return planStepTrials(files)
}
