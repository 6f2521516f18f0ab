package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/need"
)

// describeState returns everything that a failed command must leave as it was.
func (f *fakeNode) describeState() string {
	text := fmt.Sprintln(f.readFile("corosync.conf"), f.loaded, f.qdevice, f.agentRuns, f.enabled,
		f.readFile("agent.yaml"), f.hasState(joinFile), f.hasState(undoFile), f.hasState(leaveFile), f.hasState(formerFile))
	if filesys.MayExist(filepath.Join(f.etc, "pve")) { // Proxmox needs a higher version for every change
		return regexp.MustCompile(`config_version: \d+`).ReplaceAllString(text, "")
	}
	return text
}

func (f *fakeNode) expectRollback(want string, command func() error) {
	f.t.Helper()
	before := f.describeState() + f.partner.describeState()
	err := command()
	expectError(f.t, err, want)
	expectError(f.t, err, "as they were")
	if after := f.describeState() + f.partner.describeState(); after != before {
		f.t.Fatalf("the nodes are\n%s\nwant\n%s", after, before)
	}
}

// shareConf makes the cluster a Proxmox cluster.
func (f *fakeNode) shareConf() {
	f.writeFile("pve/corosync.conf", f.readFile("corosync.conf"))
	f.check(os.Symlink(filepath.Join(f.etc, "pve"), filepath.Join(f.partner.etc, "pve")))
	for _, local := range []string{f.config.Cluster.CorosyncConf, f.partner.config.Cluster.CorosyncConf} {
		f.check(errors.Join(os.Remove(local), os.Symlink("pve/corosync.conf", local)))
	}
}

func runOnEveryCluster(t *testing.T, name string, test func(t *testing.T, a, b *fakeNode)) {
	for kind, text := range map[string]string{"two_node": twoNodeConf, "qnetd": qnetdConf} {
		runOnCluster(t, name+"/"+kind, text, test)
		runOnCluster(t, name+"/shared "+kind, text, func(t *testing.T, a, b *fakeNode) {
			a.shareConf()
			test(t, a, b)
		})
	}
}

func TestFailedJoinIsUndone(t *testing.T) {
	need.Time(t)
	for _, step := range []string{
		"systemctl enable witness-agent", "systemctl restart witness-agent", "corosync-cfgtool -R",
		"systemctl enable corosync-qdevice", "systemctl restart corosync-qdevice",
	} {
		runOnEveryCluster(t, step, func(t *testing.T, a, b *fakeNode) {
			a.check(a.runJoin(Options{}))
			b.failingOnce = step
			b.expectRollback("planted", func() error {
				return b.join(t.Context(), Options{}, func(context.Context) error {
					return b.saveConfig(configPlan{config: b.config, after: "cluster: {}"})
				})
			})
			b.joinBoth()
		})
	}
	runOnEveryCluster(t, "qdevice cannot connect", func(t *testing.T, a, b *fakeNode) {
		a.check(a.runJoin(Options{}))
		b.portBlocked = true
		b.expectRollback("not connected", func() error { return b.runJoin(Options{}) })
		if !strings.Contains(a.output.String(), "former quorum settings again") {
			t.Errorf("the first node has not switched and returned:\n%s", &a.output)
		}
	})
}

func TestRollbackSurvivesPartnersRestart(t *testing.T) {
	need.Time(t)
	runOnEveryCluster(t, "at once", func(_ *testing.T, a, b *fakeNode) {
		a.check(a.runJoin(Options{}))
		b.portBlocked = true
		b.askAgent = func(ctx context.Context) (agentStatus, error) {
			a.found, a.switched = nil, false
			return b.buildStatus(ctx)
		}
		b.expectRollback("not connected", func() error { return b.runJoin(Options{}) })
	})
	runOnEveryCluster(t, "after the command", func(t *testing.T, a, b *fakeNode) {
		a.check(a.runJoin(Options{}))
		before := a.describeState()
		b.portBlocked = true
		b.askAgent = func(ctx context.Context) (agentStatus, error) {
			a.agentRuns = !a.usesWitness()
			return b.buildStatus(ctx)
		}
		expectError(t, b.runJoin(Options{}), "until its agent reports again")
		if b.qdevice != nil {
			t.Errorf("a second server votes: %+v", b.qdevice)
		}
		a.found, a.switched, a.agentRuns, a.failingOnce = nil, false, true, "corosync-cfgtool -R"
		expectError(t, a.resumeRequest(t.Context()), "planted")
		if err := a.resumeRequest(t.Context()); !errors.Is(err, errPartnerPending) || a.describeState() != before {
			t.Errorf("%v; the node is\n%s\nwant\n%s", err, a.describeState(), before)
		}
	})
}

func TestRollbackNeverUsesTwoServers(t *testing.T) {
	runOnCluster(t, "qnetd", qnetdConf, func(t *testing.T, a, b *fakeNode) {
		a.check(a.runJoin(Options{}))
		b.portBlocked = true
		b.run = func(ctx context.Context, command ...string) (string, error) {
			a.check(a.removeState(undoFile)) // its agent cannot roll back
			return b.runCommand(ctx, command...)
		}
		expectError(t, b.runJoin(Options{}), "stays off")
		if !a.usesWitness() || b.qdevice != nil || b.enabled[qdeviceUnit] {
			t.Fatalf("the devices are %+v and %+v", a.qdevice, b.qdevice)
		}
		a.check(errors.Join(a.runLeave(), b.runLeave()))
		if b.qdevice == nil || b.usesWitness() {
			t.Errorf("after leave, the device is %+v", b.qdevice)
		}
	})
}

func TestJoinIsNotUndoneInASplit(t *testing.T) {
	runOnCluster(t, "two_node", twoNodeConf, func(t *testing.T, a, b *fakeNode) {
		a.check(a.runJoin(Options{}))
		b.portBlocked = true
		b.run = func(ctx context.Context, command ...string) (string, error) {
			if b.usesWitness() {
				b.members = 1
			}
			return b.runCommand(ctx, command...)
		}
		expectError(t, b.runJoin(Options{}), "keeps trying")
		if b.loaded.Get("quorum.two_node") != "" {
			t.Error("a lone node has got two_node")
		}
	})
}

func TestFailedLeaveIsUndone(t *testing.T) {
	for _, step := range []string{
		"systemctl disable corosync-qdevice", "systemctl stop corosync-qdevice", "corosync-cfgtool -R",
	} {
		runOnEveryCluster(t, step, func(_ *testing.T, a, b *fakeNode) {
			a.joinBoth()
			a.failingOnce = step
			a.expectRollback("planted", a.runLeave)
			a.check(errors.Join(a.runLeave(), b.runLeave()))
		})
	}
}

func TestLastNodeKeepsQuorum(t *testing.T) {
	runOnEveryCluster(t, "leave", func(t *testing.T, a, _ *fakeNode) {
		a.joinBoth()
		a.editConf(" node {\n  nodeid: 2\n }\n", "")
		a.reload()
		a.members = 1
		a.run = func(ctx context.Context, command ...string) (string, error) {
			before := a.countQuorum()
			out, err := a.runCommand(ctx, command...)
			// Without two_node, corosync drops the device's vote before it lowers the quorum.
			if now := a.countQuorum(); now > 1 && a.qdevice == nil || now < before && a.loaded.Get("quorum.two_node") == "" {
				t.Errorf("%v costs quorum", command)
			}
			return out, err
		}
		for _, step := range []string{"corosync-cmapctl -s quorum.two_node u8 1", "corosync-cmapctl -s quorum.device.model str "} {
			a.failingOnce = step
			expectError(t, a.runLeave(), "as they were")
			if a.loaded.String() != a.readFile("corosync.conf") || a.countQuorum() != 2 {
				t.Errorf("after a failure of %s, corosync runs with\n%s", step, a.loaded)
			}
		}
		a.failingOnce = "corosync-cfgtool -R"
		expectError(t, a.runLeave(), "going back could cost quorum")
		a.check(a.runLeave())
		if a.qdevice != nil || a.countQuorum() != 1 {
			t.Errorf("the node still has a device:\n%s", a.loaded)
		}
	})
}

func TestProxmoxLock(t *testing.T) {
	runOnCluster(t, "held", twoNodeConf, func(_ *testing.T, a, _ *fakeNode) {
		a.shareConf()
		a.joinBoth()
		lock := filepath.Join(a.etc, "pve/priv/lock/file-corosync_conf")
		a.check(os.Mkdir(lock, 0o700))
		a.expectRollback("Proxmox's lock", a.runLeave)
		a.check(errors.Join(os.Remove(lock), a.runLeave()))
	})
}

func TestDependents(t *testing.T) {
	const dump, short, long = "sbd -d /dev/a dump", "Timeout (watchdog) : 5\n", "Timeout (watchdog) : 15\n"
	heuristics := func(keys string) string {
		return strings.Replace(qnetdConf, "  net {", "heuristics {\nmode: on\n"+keys+"}\nnet {", 1)
	}
	type outputs = map[string]string
	for _, c := range []struct {
		conf, sbd string
		outputs   outputs
		want      string // a pattern; empty: neither a refusal nor a warning
	}{
		{twoNodeConf, "SBD_DEVICE=/dev/a\nSBD_WATCHDOG_TIMEOUT=30", outputs{dump: short}, "cannot join.*reset both"},
		{twoNodeConf, `SBD_DEVICE="/dev/gone; /dev/a"`, outputs{dump: long}, ""},
		{twoNodeConf, "SBD_DEVICE=/dev/a\nSBD_PACEMAKER=no", outputs{dump: short}, ""},
		{twoNodeConf, "SBD_DEVICE=/dev/a\nSBD_WATCHDOG_TIMEOUT=30", nil, "warning: SBD.*unknown"},
		{twoNodeConf, "SBD_WATCHDOG_TIMEOUT=30\nSBD_OPTS='-1 10'", nil, "cannot join.*from 10"},
		{twoNodeConf, "SBD_WATCHDOG_TIMEOUT=1min", nil, ""},
		{twoNodeConf, "#", outputs{"systemctl is-active sbd": "inactive"}, ""},
		{twoNodeConf, "#", outputs{"systemctl is-active sbd": "inactive", "systemctl is-enabled sbd": "enabled"}, "warning: diskless"},
		{twoNodeConf, "", outputs{"systemctl is-active sbd": "active"}, "warning: SBD runs"},
		{qnetdConf, "SBD_DEVICE=/dev/a", outputs{dump: short}, "warning: an outage"},
		{heuristics(""), "", nil, "warning:.*from 5s to 1.5s.*from 15s to 7.5s"},
		{heuristics("sync_timeout: 20000\n"), "", nil, "warning: the heuristics may take 20s"},
		{qnetdConf, "", outputs{"corosync-quorumtool -s": "Nodes: 2\nTotal votes: 4\nQuorum: 3\nFlags: Quorate"}, "cannot join.*needs 3"},
		{twoNodeConf, "", outputs{"corosync-cmapctl runtime.config.totem": "runtime.config.totem.token (u32) = 30000\n" +
			"runtime.config.totem.consensus (u32) = 36000\n"}, "warning:.*1m21s"},
		{twoNodeConf, "", outputs{"systemctl is-active pacemaker": "active",
			"crm_attribute --query --quiet --name=no-quorum-policy --default=stop": "ignore\n"}, "warning:.*=ignore"},
		{twoNodeConf, "", nil, "pcs cluster stop --force"},
	} {
		runOnCluster(t, c.want, c.conf, func(t *testing.T, a, _ *fakeNode) {
			a.shareConf()
			if a.outputs = c.outputs; c.sbd != "" {
				a.writeFile("sysconfig/sbd", c.sbd)
			}
			err := a.runJoin(Options{DryRun: true})
			got := fmt.Sprint(err, &a.output)
			if !regexp.MustCompile("(?s)"+c.want).MatchString(got) || c.want == "" && (err != nil || strings.Contains(got, "warning:")) {
				t.Errorf("got %s, want %q", got, c.want)
			}
		})
	}
}
