//go:build linux

package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/e2e/corosync/host"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
	"github.com/witnessd/witnessd/test/testenv"
)

// clusterName is the cluster's name in corosync and in the witness.
const clusterName = "lab"

// stepTimeout bounds every wait and command. It only ends a run that hangs, so it is generous.
const stepTimeout = 2 * time.Minute

// clusterLab is one run of a row: a new cluster and a new witness. As in a test, a step that fails ends the goroutine.
type clusterLab struct {
	ctx    context.Context
	setup  setup
	random *rand.Rand
	job
	report.Record

	fleet  *lab.Fleet
	nodes  []*lab.Node // the witness's members
	c1, c2 *host.Host
	hosts  []*host.Host // all that run corosync
	qnetd  *host.Host   // nil unless the mode is stock

	namedHosts   map[string]*host.Host
	namedNodes   map[string]*lab.Node
	judgeCommand func(error)    // gets the result of each witnessctl
	history      *check.History // nil without a database

	cuts     map[[2]lab.Machine]bool // from, to
	isolated map[lab.Machine]bool
	steps    []string // with timestamps
}

// runRow runs a row, repairs what it broke, and judges the logs. If that fails, or with keep, the logs are saved.
func runRow(ctx context.Context, o options, j job) report.Record {
	l := &clusterLab{
		ctx: ctx, job: j, setup: j.row.setup, random: rand.New(rand.NewPCG(o.seed, uint64(j.number))),
		Record: report.Record{Name: j.String(), Seed: o.seed, At: time.Now(), Figures: map[string]time.Duration{}},
		cuts:   map[[2]lab.Machine]bool{}, isolated: map[lab.Machine]bool{}, namedHosts: map[string]*host.Host{},
	}
	l.judgeCommand = l.check
	runSteps(func() {
		l.startWitness(o.programs)
		l.startCluster()
		if l.play("find-leader; " + j.row.steps); j.row.run != nil {
			j.row.run(l)
		}
		if !l.setup.unenrolled {
			l.play(repairAll)
		}
	})
	if l.Took = time.Since(l.At); l.fleet == nil {
		return l.Record
	}
	l.judgeLogs(j.row)
	if ctx.Err() == nil && (l.Err() != nil || o.keep) {
		runSteps(func() { l.saveLogs(filepath.Join(o.logs, j.String())) })
	}
	for _, h := range l.listHosts() {
		runSteps(func() { l.powerOff(h) })
	}
	runSteps(func() { l.check(l.fleet.Finish()) })
	return l.Record
}

// runSteps returns when the steps are done, or one has failed.
func runSteps(steps func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		steps()
	}()
	<-done
}

func (l *clusterLab) listHosts() []*host.Host {
	if l.qnetd == nil {
		return l.hosts
	}
	return append(slices.Clone(l.hosts), l.qnetd)
}

func (l *clusterLab) startWitness(programs string) {
	var err error
	l.fleet, err = lab.Start(l.ctx, lab.Options{Programs: programs, Namespaces: true, Lines: l.setup.lines})
	l.check(err)
	l.nodes = l.fleet.Nodes
	if l.mode == stock {
		l.qnetd = l.addHost("qnetd")
		l.check(l.qnetd.PowerOn())
		l.systemctl(l.qnetd, "start", host.Qnetd)
	}
	l.findLeader()
}

func (l *clusterLab) startCluster() {
	l.c1, l.c2 = l.addHost("c1"), l.addHost("c2")
	l.hosts = []*host.Host{l.c1, l.c2}
	if l.hasAgents() {
		l.play("AddClusterNode, SetCluster " + l.mode)
	}
	for _, h := range l.hosts {
		l.writeCorosyncConfig(h)
		if l.hasAgents() {
			l.writeAgentConfig(h)
		}
		l.powerOn(h)
	}
	l.awaitWhole()
}

// hasAgents reports whether the lab itself configures and starts agents.
func (l *clusterLab) hasAgents() bool { return l.mode != stock && !l.setup.unenrolled }

// hasDevice reports whether the lab itself configures and starts corosync-qdevice.
func (l *clusterLab) hasDevice() bool { return l.mode == stock || !l.setup.unenrolled }

func (l *clusterLab) addHost(name string) *host.Host {
	h, err := host.New(l.fleet, name, filepath.Dir(l.fleet.Program(name, host.Agent)))
	l.check(err)
	l.namedHosts[name] = h
	l.fleet.WatchLog(name, h.Path("/var/log/"+host.Agent+".log"))
	return h
}

func (l *clusterLab) partnerOf(h *host.Host) *host.Host {
	if h == l.c1 {
		return l.c2
	}
	return l.c1
}

func (l *clusterLab) logf(format string, args ...any) {
	l.steps = append(l.steps, time.Now().UTC().Format(time.StampMilli)+" "+fmt.Sprintf(format, args...))
}

func (l *clusterLab) addFinding(class check.Class, format string, args ...any) {
	l.logf("FAILED: "+format, args...)
	l.Findings = append(l.Findings, check.Finding{Class: class, Text: fmt.Sprintf(format, args...)})
}

// errorf records a failure, and continues.
func (l *clusterLab) errorf(format string, args ...any) {
	l.addFinding(check.Progress, format, args...)
}

// fatalf records a failure, and ends the row.
func (l *clusterLab) fatalf(format string, args ...any) {
	l.errorf(format, args...)
	runtime.Goexit()
}

func (l *clusterLab) check(err error) {
	if err != nil {
		l.fatalf("%v", err)
	}
}

// observe lets a fault last, to show what does not happen in that time.
func (l *clusterLab) observe(d time.Duration) { l.check(clock.Sleep(l.ctx, d)) }

func (l *clusterLab) await(what string, done func() bool) {
	l.awaitEvery(200*time.Millisecond, what, done)
}

func (l *clusterLab) awaitEvery(interval time.Duration, what string, done func() bool) {
	l.check(testenv.PollEvery(l.ctx, interval, stepTimeout,
		func() error { return testenv.Want(done(), "waiting for %s", what) }))
}

// run runs a command that must succeed on a host, and returns its output.
func (l *clusterLab) run(h *host.Host, args ...string) string {
	l.logf("%s: %s", h.Name, strings.Join(args, " "))
	ctx, cancel := context.WithTimeout(l.ctx, stepTimeout)
	defer cancel()
	out, err := h.Run(ctx, "", args...)
	l.check(err)
	return out
}

func (l *clusterLab) systemctl(h *host.Host, args ...string) {
	l.run(h, append([]string{"systemctl"}, args...)...)
}

// ctl runs a witnessctl command, and returns its output.
func (l *clusterLab) ctl(args ...string) string {
	l.logf("witnessctl %s", strings.Join(args, " "))
	out, err := l.fleet.Ctl(l.ctx, append([]string{"--timeout", stepTimeout.String()}, args...)...)
	l.judgeCommand(testenv.Want(err == nil, "witnessctl %s: %w: %s", strings.Join(args, " "), err, out))
	return out
}

// judgeCommands runs steps whose witnessctl commands need not succeed.
func (l *clusterLab) judgeCommands(judge func(error), steps func()) {
	l.judgeCommand = judge
	steps()
	l.judgeCommand = l.check
}

func (l *clusterLab) findHost(name string) *host.Host {
	l.check(testenv.Want(l.namedHosts[name] != nil, "no host is named %s", name))
	return l.namedHosts[name]
}

func (l *clusterLab) findMachine(name string) lab.Machine {
	if n := l.namedNodes[name]; n != nil {
		return n.Machine()
	}
	return l.findHost(name).Machine
}

func (l *clusterLab) nameNodes() {
	i := slices.Index(l.nodes, l.findLeader())
	l.logf("the leader is %s", l.nodes[i].ID)
	l.namedNodes = map[string]*lab.Node{
		"leader": l.nodes[i], "follower1": l.nodes[(i+1)%3], "follower2": l.nodes[(i+2)%3],
	}
}

func (l *clusterLab) parseDuration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	l.check(err)
	return d
}

func (l *clusterLab) writeFile(h *host.Host, path, text string) {
	l.check(os.WriteFile(h.Path(path), []byte(text), 0o644))
}

func (l *clusterLab) findLeader() (leader *lab.Node) {
	l.await("a leader", func() bool {
		leader, _ = l.fleet.Leader(l.ctx)
		return leader != nil
	})
	return leader
}

// awaitCluster waits until the witness's view of the cluster meets a condition. That view is never used for a verdict.
func (l *clusterLab) awaitCluster(what string, done func(*witnessv1.Cluster) bool) {
	conn, err := l.findLeader().Connect()
	l.check(err)
	defer conn.Close()
	l.awaitEvery(50*time.Millisecond, what, func() bool {
		ctx, cancel := context.WithTimeout(l.ctx, stepTimeout)
		defer cancel()
		r, err := witnessv1.NewAdminServiceClient(conn).GetCluster(ctx, &witnessv1.GetClusterRequest{Cluster: clusterName})
		return err == nil && done(r.GetCluster())
	})
}

// saveLogs saves all logs, and a summary of the steps and of corosync's states in order of time.
func (l *clusterLab) saveLogs(dir string) {
	l.check(os.RemoveAll(dir))
	lines := slices.Clone(l.steps)
	for _, h := range l.listHosts() {
		l.check(os.CopyFS(filepath.Join(dir, h.Name), os.DirFS(h.Path("/var/log"))))
		for _, e := range readTimeline(h)[1:] {
			lines = append(lines, fmt.Sprintf("%s     %s %+v", e.From.Format(time.StampMilli), h.Name, e.State))
		}
	}
	const width = len(time.StampMilli)
	slices.SortStableFunc(lines, func(a, b string) int { return strings.Compare(a[:width], b[:width]) })
	explanation, _ := l.fleet.Ctl(l.ctx, "cluster", "explain", clusterName) // an error is as informative
	l.check(os.MkdirAll(dir, 0o755))
	if l.history != nil {
		l.check(l.history.Write(filepath.Join(dir, "history.jsonl")))
	}
	l.check(os.WriteFile(filepath.Join(dir, "summary"), []byte(strings.Join(append(lines, explanation), "\n")), 0o644))
	l.check(os.WriteFile(filepath.Join(dir, "witness.log"), []byte(l.fleet.AllLogs(math.MaxInt)), 0o644))
}
