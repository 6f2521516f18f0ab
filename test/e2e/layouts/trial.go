//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/postgrestest"
	"github.com/witnessd/witnessd/test/testenv"
)

const (
	// stepTimeout bounds one command or wait.
	stepTimeout = time.Minute
	// settleTimeout is how long a difference may last, as for a temporary file or a line on its way to the log.
	settleTimeout  = 3 * time.Second
	settleInterval = 500 * time.Millisecond
)

// trial is the run of one seed.
type trial struct {
	*lab.Lab
	suite   *suite
	plan    *plan
	hosts   [2]*host
	timeout time.Duration
	shared  []string // directories of this machine that the hosts see
	clients *lab.Clients

	journal  strings.Builder
	reported map[string]bool // each difference is reported once, after the step that caused it
	result   check.Result
}

func (s *suite) runTrial(ctx context.Context, p *plan) check.Result {
	t := &trial{suite: s, plan: p, timeout: time.Duration(s.slack) * stepTimeout, reported: map[string]bool{}}
	var err error
	t.Lab, err = lab.StartLab(ctx, lab.Spec{
		Options: lab.Options{Engine: s.engine, Nodes: 1, Namespaces: true, Programs: s.programs}, Unmanaged: true,
	})
	if t.addFinding(check.Inconclusive, "start the lab", err) {
		return t.result
	}
	if !t.addFinding(check.Inconclusive, "lay out the hosts", t.createHosts(ctx)) {
		t.runSteps(ctx)
	}
	if t.clients != nil {
		t.clients.Stop()
	}
	if t.ScanOutput("a command", []byte(t.journal.String())); t.result.Err() != nil && s.logs != "" {
		t.addFinding(check.Inconclusive, "save the logs", t.saveLogs(ctx))
	}
	t.addFinding(check.Safety, "crash", t.Finish())
	return t.result
}

// addFinding records an error, and reports whether there was one.
func (t *trial) addFinding(class check.Class, step string, err error) bool {
	if err != nil {
		t.result.Findings = append(t.result.Findings, check.Finding{Class: class, Text: step + ": " + err.Error()})
	}
	return err != nil
}

func (t *trial) logf(format string, args ...any) {
	line := time.Now().Format("15:04:05.0 ") + fmt.Sprintf(format, args...) + "\n"
	if t.journal.WriteString(line); t.suite.verbose {
		fmt.Print(line)
	}
}

func (t *trial) createHosts(ctx context.Context) error {
	t.shared = []string{t.suite.templates}
	script := "printf '%s localhost\\n' 127.0.0.1 ::1 >/etc/hosts\n" +
		"printf '%s\\n' 'passwd: files systemd' 'group: files' 'hosts: files' >/etc/nsswitch.conf\n"
	if t.plan.upgrade {
		bin, err := postgrestest.BinariesOf(newMajor)
		if err != nil {
			return err
		}
		if unpacked, _, _ := strings.Cut(bin, "/usr/lib/postgresql/"); unpacked != "" {
			t.shared = append(t.shared, unpacked)
			script += fmt.Sprintf("for d in /usr/{lib,share}/postgresql; do ln -s %q$d/%s $d; done\n", unpacked, newMajor)
		}
	}
	var hosts [2]*host
	var names [2]string
	for i, machine := range t.Pair.Hosts {
		h := &host{Host: machine, layout: t.plan.hosts[i], timeout: t.timeout, journal: &t.journal}
		if err := errors.Join(h.CreateRoot(t.shared...), h.addNetwork()); err != nil {
			return err // Without a root of its own, no script may run on a host.
		}
		names[i] = fmt.Sprintf("echo %s %s >>/etc/hosts\n", h.address(t.plan.family, 0).Addr(), h.Name)
		hosts[i] = h
	}
	script += names[0] + names[1]
	t.hosts, hosts[0].partner, hosts[1].partner = hosts, hosts[1], hosts[0]
	return errors.Join(t.Outside().AddAddress(netip.MustParsePrefix("fd77::ffff/64")),
		t.createHost(ctx, hosts[0], script), t.createHost(ctx, hosts[1], script))
}

// createHost lays out a host, starts its server and records its baseline.
func (t *trial) createHost(ctx context.Context, h *host, script string) error {
	programs := filepath.Dir(t.Program(h.Name, "witness-agent"))
	h.env = append(h.env, "PATH="+programs+":/usr/sbin:/usr/bin", "LC_ALL=C.UTF-8", "HOME=/root", "MAJOR="+oldMajor,
		"TEMPLATES="+t.suite.templates)
	if err := h.run(ctx, script+strings.Join(h.script, "\n")); err != nil {
		return err
	}
	return testenv.Poll(ctx, t.timeout, func() (err error) {
		previous := h.baseline
		h.baseline, err = t.observe(ctx, h)
		return errors.Join(err, testenv.Want(maps.Equal(previous, h.baseline), "%s changes by itself", h.Name))
	})
}

func (t *trial) observe(ctx context.Context, h *host) (facts, error) {
	return h.observe(ctx, append([]string{"/usr", "/proc", "/sys", "/dev", "/etc/alternatives", t.Dir(),
		filepath.Dir(t.Program(h.Name, "witness-agent"))}, t.shared...))
}

// checkHost reports how a host differs from its baseline, beyond what the manual lists.
func (t *trial) checkHost(ctx context.Context, h *host, step string) error {
	var unlisted []difference
	var err error
	_ = testenv.PollEvery(ctx, settleInterval, time.Duration(t.suite.slack)*settleTimeout, func() error {
		unlisted, err = t.findUnlisted(ctx, h)
		return testenv.Want(err == nil && len(unlisted) == 0, "not yet")
	})
	for _, d := range unlisted {
		t.reported[h.Name+d.kind+d.subject] = true
		t.addFinding(check.Progress, "after "+step, fmt.Errorf("%s: %v", h.Name, d))
	}
	return err
}

func (t *trial) findUnlisted(ctx context.Context, h *host) (unlisted []difference, err error) {
	now, err := t.observe(ctx, h)
	if err != nil {
		return nil, err
	}
	for _, d := range compare(h.selectFacts(h.baseline), h.selectFacts(now)) {
		if d.kind == "new file" && isBelow(d.subject, "DATA_DIR") && h.partner.baseline[fact{kindFile, d.subject}] != "" {
			d.kind = "copied file"
		}
		switch key := h.Name + d.kind + d.subject; {
		case t.reported[key]:
		case !isListed(t.suite.list, d, h.listCircumstances(d)):
			unlisted = append(unlisted, d)
		case !t.reported["listed"+key]:
			t.reported["listed"+key] = true
			t.logf("  listed: %s: %v", h.Name, d)
		}
	}
	return unlisted, nil
}

// selectFacts leaves out what a host cannot have while it is without a server or a database.
func (h *host) selectFacts(all facts) facts {
	selected := maps.Clone(all)
	maps.DeleteFunc(selected, func(f fact, value string) bool {
		ofServer := slices.Contains([]string{kindSetting, kindListener, kindProcess, kindLog}, f.kind) ||
			f.kind == kindFile && (value[0] == 'S' || strings.HasSuffix(f.subject, ".pid"))
		ofData := isBelow(f.subject, "DATA_DIR") || strings.HasPrefix(f.subject, "WAL_DIR") ||
			f.subject == h.baseline[fact{kindLocation, "WAL_DIR"}] || h.plan.internal.MatchString(f.subject)
		return h.idle && ofServer || h.empty && ofData
	})
	return selected
}

func (t *trial) saveLogs(ctx context.Context) error {
	dir := filepath.Join(t.suite.logs, fmt.Sprint(t.suite.engine, "-", t.plan.seed))
	shown, _ := t.Ctl(ctx, "pair", "show", lab.PairName) // there may be no pair
	err := errors.Join(t.SaveLogs(dir, t.Pair),
		os.WriteFile(filepath.Join(dir, "commands"), []byte(t.journal.String()+shown), 0o644))
	for _, h := range t.hosts {
		if h != nil {
			logs, _ := h.output(ctx, `find /var/l* /srv /mnt /u01 -type f -regex '.*\.\(log\|csv\|err\)' ! -name 'ddl*' \
				-exec tail -vn 200 {} +`) // not every host has all those directories
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, h.Name+".database"), []byte(logs), 0o644))
		}
	}
	return err
}
