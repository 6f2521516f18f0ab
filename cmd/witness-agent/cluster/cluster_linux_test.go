package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/doctor"
	"github.com/witnessd/witnessd/cmd/witness-agent/setup"
	"github.com/witnessd/witnessd/internal/corosync"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

func runOnCluster(t *testing.T, name, text string, test func(t *testing.T, a, b *fakeNode)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			a, b := newFakeCluster(t, text)
			test(t, a, b)
		})
	})
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("got %v, want an error with %q", err, want)
	}
}

func (f *fakeNode) expectConf(text string, version int) {
	f.t.Helper()
	want := strings.Replace(text, "config_version: 1", fmt.Sprint("config_version: ", version), 1)
	if got := f.readFile("corosync.conf"); got != want {
		f.t.Fatalf("corosync.conf is\n%s\nwant\n%s", got, want)
	}
}

func (f *fakeNode) joinBoth() {
	f.t.Helper()
	f.check(errors.Join(f.runJoin(Options{}), f.partner.runJoin(Options{})))
	if !f.usesWitness() || !f.partner.usesWitness() {
		f.t.Fatal("the nodes have not both switched")
	}
}

func TestRefusalsChangeNothing(t *testing.T) {
	for want, change := range map[string]func(*fakeNode){
		"algorithm lms":      func(f *fakeNode) { f.editConf("ffsplit", "lms") },
		"model disk":         func(f *fakeNode) { f.editConf("model: net", "model: disk") },
		"node list has 3":    func(f *fakeNode) { f.editConf("nodelist {", "nodelist {\nnode {\n}") },
		"has 2 votes":        func(f *fakeNode) { f.editConf("nodeid: 1", "quorum_votes: 2") },
		"cluster_name":       func(f *fakeNode) { f.editConf("cluster_name", "#") },
		"quorum.provider":    func(f *fakeNode) { f.editConf("provider", "#") },
		"expected_votes (5)": func(f *fakeNode) { f.editConf("quorum {", "quorum {\nexpected_votes: 5") },
		"wait_for_all":       func(f *fakeNode) { f.editConf("quorum {", "quorum {\nwait_for_all: 1") },
		"auto_tie_breaker":   func(f *fakeNode) { f.flags = "AutoTieBreaker" },
		"1 of 2 nodes":       func(f *fakeNode) { f.members = 1 },
		"does not answer":    func(f *fakeNode) { f.failing = "corosync-quorumtool -s" },
		"http.listen":        func(f *fakeNode) { f.config.HTTP.Listen = "" },
		"from 5 to 20":       func(f *fakeNode) { f.writeFile("default/sbd", "#SBD_DEVICE=/dev/sdb\n") },
		"from 15 to 20":      func(f *fakeNode) { f.writeFile("sysconfig/sbd", `SBD_WATCHDOG_TIMEOUT="15"`) },
		"pve/corosync.conf":  func(f *fakeNode) { f.writeFile("pve/not-mounted", "") },
		"install the package": func(f *fakeNode) {
			f.findBinary = func(string) (string, error) { return "", os.ErrNotExist }
		},
	} {
		runOnCluster(t, want, qnetdConf, func(t *testing.T, a, _ *fakeNode) {
			change(a)
			expectError(t, a.runJoin(Options{}), want)
			if a.agentRuns || filesys.MayExist(a.config.StateDir) {
				t.Error("the node was changed")
			}
		})
	}
}

func TestJoin(t *testing.T) {
	runOnCluster(t, "dry run", twoNodeConf, func(t *testing.T, a, _ *fakeNode) {
		a.writeFile("default/sbd", "SBD_WATCHDOG_TIMEOUT=20\n")
		a.check(a.runJoin(Options{DryRun: true}))
		a.expectConf(twoNodeConf, 1)
		if a.agentRuns || filesys.MayExist(a.config.StateDir) || !strings.Contains(a.output.String(), "-  two_node: 1") {
			t.Errorf("want only a diff, got\n%s", &a.output)
		}
	})
	runOnCluster(t, "other options", twoNodeConf, func(t *testing.T, a, b *fakeNode) {
		a.check(a.runJoin(Options{}))
		expectError(t, b.runJoin(Options{Wide: true}), "--wide")
		b.expectConf(twoNodeConf, 1)
	})
	runOnCluster(t, "other cluster of the same name", twoNodeConf, func(t *testing.T, a, b *fakeNode) {
		a.check(a.runJoin(Options{}))
		b.editConf("nodeid: 2", "nodeid: 2\nring0_addr: elsewhere")
		expectError(t, b.runJoin(Options{}), "node list")
	})
	runOnCluster(t, "split while waiting", twoNodeConf, func(t *testing.T, a, b *fakeNode) {
		a.check(a.runJoin(Options{}))
		a.members = 1
		expectError(t, b.runJoin(Options{}), "the other node does not have")
		a.expectConf(twoNodeConf, 1)
	})
	runOnCluster(t, "canceled", twoNodeConf, func(_ *testing.T, a, b *fakeNode) {
		a.check(errors.Join(a.runJoin(Options{}), a.runLeave(), b.runJoin(Options{})))
		b.expectConf(twoNodeConf, 1)
	})
	runOnCluster(t, "enabled only with corosync", twoNodeConf, func(t *testing.T, a, b *fakeNode) {
		a.check(a.runJoin(Options{}))
		b.failing = "systemctl enable corosync-qdevice"
		expectError(t, b.runJoin(Options{}), "planted")
		b.bootState = "disabled\n"
		b.check(b.runJoin(Options{}))
	})
	runOnCluster(t, "no vote", twoNodeConf, func(t *testing.T, a, b *fakeNode) {
		a.check(a.runJoin(Options{}))
		b.voteRefused = true
		expectError(t, b.runJoin(Options{}), "this node does not have the witness's vote")
	})
}

func TestRepeatAfterFailure(t *testing.T) {
	for _, step := range [][2]string{
		{"systemctl restart witness-agent", "systemctl stop corosync-qdevice"},
		{"corosync-cfgtool -R", "corosync-cfgtool -R"},
		{"systemctl restart corosync-qdevice", "systemctl start corosync-qdevice"},
	} {
		runOnCluster(t, step[0], qnetdConf, func(t *testing.T, a, b *fakeNode) {
			failOnce := func(command string, run func() error) {
				b.failing = command
				expectError(t, run(), "planted")
				b.failing = ""
				b.check(run())
			}
			a.check(a.runJoin(Options{}))
			failOnce(step[0], func() error { return b.runJoin(Options{}) })
			a.check(a.runLeave())
			if a.qdevice != nil || !b.usesWitness() {
				t.Fatalf("devices %v and %v, want none and the witness", a.qdevice, b.qdevice)
			}
			failOnce(step[1], b.runLeave)
			a.check(a.resumeRequest(t.Context()))
			for _, f := range []*fakeNode{a, b} {
				f.expectConf(qnetdConf, 3)
				if f.qdevice == nil || f.usesWitness() || f.hasState(formerFile) {
					t.Errorf("the node has not returned to qnetd:\n%s", &f.output)
				}
			}
		})
	}
}

func TestSharedFile(t *testing.T) {
	runOnCluster(t, "edited once", twoNodeConf, func(t *testing.T, a, b *fakeNode) {
		a.writeFile("pve/corosync.conf", twoNodeConf)
		a.check(os.Symlink(filepath.Join(a.etc, "pve"), filepath.Join(b.etc, "pve")))
		a.check(a.runJoin(Options{}))
		expectError(t, b.runJoin(Options{}), "differs from Proxmox's")
		b.expectConf(twoNodeConf, 1)
		for _, f := range []*fakeNode{a, b} { // from here on, Proxmox copies the file
			local := f.config.Cluster.CorosyncConf
			f.check(errors.Join(os.Remove(local), os.Symlink("pve/corosync.conf", local)))
		}
		b.joinBoth()
		a.check(errors.Join(a.runLeave(), b.runLeave()))
		b.expectConf(twoNodeConf, 5) // the failed join and its rollback count too
		if a.qdevice != nil || b.qdevice != nil {
			t.Error("corosync-qdevice still runs")
		}
	})
}

func TestDoctor(t *testing.T) {
	for want, change := range map[string]func(*fakeNode){
		"":              func(*fakeNode) {},
		"vote bad":      func(f *fakeNode) { f.qdevice = nil },
		"boot weak":     func(f *fakeNode) { f.failing = "systemctl is-enabled corosync-qdevice" },
		"corosync weak": func(f *fakeNode) { f.editConf("config_version: 2", "config_version: 5") },
	} {
		runOnCluster(t, want, twoNodeConf, func(t *testing.T, a, _ *fakeNode) {
			a.joinBoth()
			change(a)
			got := ""
			for _, f := range a.examine(t.Context()) {
				if f.Result != doctor.Good {
					got += f.Check + " " + string(f.Result)
				}
			}
			if got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func TestReplaceFile(t *testing.T) {
	f := newFakeNode(t, "a: 1\n")
	path := f.config.Cluster.CorosyncConf
	expectError(t, replaceFile(path, "a: 0\n", "a: 2\n"), "has just changed")
	f.check(errors.Join(os.Chmod(path, 0o640), unix.Setxattr(path, "user.label", []byte("x"), 0),
		replaceFile(path, "a: 1\n", "a: 2\n")))
	if _, err := unix.Getxattr(path, "user.label", nil); err != nil {
		t.Errorf("the extended attribute is lost: %v", err)
	}
	info, err := os.Stat(path)
	f.check(err)
	if files, _ := os.ReadDir(f.etc); info.Mode() != 0o640 || len(files) != 1 {
		t.Errorf("mode %v and files %v, want 0640 and no temporary file", info.Mode(), files)
	}
}

func TestPlanConfig(t *testing.T) {
	f := newFakeNode(t, "")
	path := filepath.Join(f.etc, "agent.yaml")
	token, dir := corosync.Token{Host: "007", Endpoints: []string{"[fd00::1]:7401", "w2"}}, setup.SharedDir(f.etc)
	initial := renderConfig(token, dir)
	p, err := planConfig(path, initial)
	if got := fmt.Sprint(p.config.Host, p.config.Witness.Endpoints); err != nil || got != "007[[fd00::1]:7401 w2:7401]" {
		t.Errorf("new file: got %s, %v", got, err)
	}
	alone := p.config.TLS
	f.writeFile("witnessd.yaml", "")
	if p, err = planConfig(path, renderConfig(token, dir)); p.config.TLS != dir.AgentTLS() || p.config.TLS == alone {
		t.Errorf("got %+v alone, and beside a witness node %+v, %v", alone, p.config.TLS, err)
	}
	const own = "# Mine.\nhost: a\nwitness: {endpoints: [w1]}"
	f.writeFile("agent.yaml", own)
	if p, err = planConfig(path, initial); err != nil || !strings.HasPrefix(p.after, own) || p.config.Cluster == nil {
		t.Errorf("existing file: got %q, %v, want the section appended", p.after, err)
	}
	f.writeFile("agent.yaml", p.after)
	if p, err = planConfig(path, initial); err != nil || p.after != p.before {
		t.Errorf("repeat: got %q, %v, want no change", p.after, err)
	}
	f.writeFile("agent.yaml", own+"\nmistyped: 1")
	_, err = planConfig(path, initial)
	expectError(t, err, "mistyped")
}

func TestLeaveAfterDeviceWasRemoved(t *testing.T) {
	runOnCluster(t, "while waiting", qnetdConf, func(t *testing.T, a, _ *fakeNode) {
		a.joinBoth()
		a.check(a.runLeave())
		a.writeFile("corosync.conf", twoNodeConf)
		a.check(a.runLeave())
		if a.hasState(leaveFile) {
			t.Error("the agent would still start corosync-qdevice")
		}
	})
}

func TestPendingLeaveNeedsBothNodes(t *testing.T) {
	for want, change := range map[string]func(*fakeNode){
		"corosync does not answer": func(f *fakeNode) { f.failing = "corosync-quorumtool -s" },
		"1 of 2 nodes":             func(f *fakeNode) { f.members = 1 },
	} {
		runOnCluster(t, want, qnetdConf, func(t *testing.T, a, b *fakeNode) {
			a.joinBoth()
			a.check(a.runLeave())
			b.qdevice = nil // only restarting: its file still names the agent
			expectError(t, a.resumeRequest(t.Context()), errPartnerPending.Error())
			b.writeFile("corosync.conf", qnetdConf)
			change(a)
			expectError(t, a.resumeRequest(t.Context()), want)
			if a.qdevice != nil || !a.hasState(leaveFile) {
				t.Error("the former device was started, or the request was dropped")
			}
		})
	}
}

func TestPendingJoinReloadsOnce(t *testing.T) {
	runOnCluster(t, "partner is stuck", twoNodeConf, func(t *testing.T, a, b *fakeNode) {
		a.check(a.runJoin(Options{}))
		a.failing = "corosync-quorumtool -s"
		interrupted, cancel := context.WithTimeout(t.Context(), stepTimeout/2)
		defer cancel()
		expectError(t, b.join(interrupted, Options{}, func(context.Context) error { return nil }), "keeps trying")
		b.editConf("totem {", "totem {\n token: 1")
		expectError(t, b.resumeRequest(t.Context()), "the other node does not have")
		if b.loaded.Get("totem.token") != "" {
			t.Error("the retry has reloaded corosync")
		}
		a.failing = ""
		b.check(b.resumeRequest(t.Context()))
	})
}
