package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/corosync"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	confStart = "totem {\n cluster_name: sales\n config_version: 1\n}\nnodelist {\n node {\n  nodeid: 1\n }\n" +
		" node {\n  nodeid: 2\n }\n}\nquorum {\n provider: corosync_votequorum\n"
	twoNodeConf = confStart + " two_node: 1\n}\n"
	qnetdConf   = confStart + " device {\n  model: net\n  net {\n   host: qnetd\n   algorithm: ffsplit\n  }\n }\n}\n"
)

// fakeNode stands in for a node's corosync, systemd and agent. test/e2e/corosync runs the real ones.
type fakeNode struct {
	*node
	t       *testing.T
	partner *fakeNode
	output  strings.Builder

	loaded      corosync.File    // what corosync has read
	qdevice     *corosync.Device // what corosync-qdevice has read; nil: stopped
	agentRuns   bool
	members     int
	flags       string
	voteRefused bool
	bootState   string // of corosync
	failing     string // a command that fails
	failingOnce string
	portBlocked bool              // corosync-qdevice cannot reach the agent
	enabled     map[string]bool   // by unit
	outputs     map[string]string // by command
}

func newFakeCluster(t *testing.T, text string) (a, b *fakeNode) {
	a, b = newFakeNode(t, text), newFakeNode(t, text)
	a.partner, b.partner = b, a
	return a, b
}

func newFakeNode(t *testing.T, text string) *fakeNode {
	dir, c := t.TempDir(), config.Default()
	c.StateDir = filepath.Join(dir, "state")
	c.File = filepath.Join(dir, "agent.yaml")
	c.Cluster = &config.Cluster{Listen: "127.0.0.1:543", CorosyncConf: filepath.Join(dir, "corosync.conf")}
	f := &fakeNode{t: t, members: 2, enabled: map[string]bool{}}
	f.node = newNode(c, printTo(&f.output))
	f.etc, f.run, f.askAgent = dir, f.runCommand, f.buildStatus
	f.findBinary = func(name string) (string, error) { return name, nil }
	f.writeFile("corosync.conf", text)
	f.reload()
	f.runQdevice()
	return f
}

func (f *fakeNode) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatalf("%v\n%s", err, &f.output)
	}
}

func (f *fakeNode) writeFile(name, text string) {
	path := filepath.Join(f.etc, name)
	f.check(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o644)))
}

func (f *fakeNode) readFile(name string) string {
	raw, _ := os.ReadFile(filepath.Join(f.etc, name))
	return string(raw)
}

func (f *fakeNode) editConf(old, text string) {
	f.writeFile("corosync.conf", strings.Replace(f.readFile("corosync.conf"), old, text, 1))
}

func (f *fakeNode) reload() {
	var err error
	f.loaded, err = corosync.Parse(f.readFile("corosync.conf"))
	f.check(err)
}

func (f *fakeNode) runQdevice() {
	s, err := f.loaded.Settings()
	f.check(err)
	f.qdevice = s.Device
}

func (f *fakeNode) usesWitness() bool {
	return f.qdevice != nil && f.qdevice.Address == f.config.Cluster.Listen
}

func (f *fakeNode) runCommand(_ context.Context, command ...string) (string, error) {
	line, unit := strings.Join(command, " "), command[len(command)-1]
	if out, ok := f.outputs[line]; ok {
		return out, nil
	}
	switch line {
	case f.failingOnce:
		f.failingOnce = ""
		return "", errors.New("planted failure")
	case f.failing:
		return "", errors.New("planted failure")
	case "corosync-quorumtool -s":
		votes, flags := f.members, "Quorate "+f.flags
		if f.qdevice != nil {
			flags += " Qdevice"
		}
		if f.qdevice != nil && !f.usesWitness() {
			votes++
		}
		if f.loaded.Get("quorum.two_node") == "1" {
			flags += " 2Node WaitForAll"
		}
		return fmt.Sprintf("Nodes:  %d\nTotal votes:  %d\nQuorum:  %d  \nFlags:  %s \n", f.members, votes, f.countQuorum(), flags), nil
	case "corosync-cmapctl runtime.members":
		return "runtime.members.2.config_version (u64) = " + f.partner.loaded.Get("totem.config_version") + "\n", nil
	case "systemctl is-enabled corosync":
		return f.bootState, nil
	case "systemctl is-enabled " + unit:
		if f.enabled[unit] {
			return "enabled\n", nil
		}
	case "systemctl is-active " + unit:
		if unit == agentUnit && f.agentRuns || unit == qdeviceUnit && f.qdevice != nil {
			return "active\n", nil
		}
	case "systemctl enable " + unit:
		f.enabled[unit] = true
	case "systemctl disable " + unit:
		delete(f.enabled, unit)
	case "systemctl stop witness-agent":
		f.agentRuns = false
	case "corosync-cmapctl runtime.config.totem":
		return "runtime.config.totem.token (u32) = 3000\nruntime.config.totem.consensus (u32) = 3600\n", nil
	case "corosync-cmapctl -s quorum.two_node u8 1":
		f.loaded, _ = corosync.Parse(strings.Replace(f.loaded.String(), "quorum {", "quorum {\ntwo_node: 1", 1))
	case "corosync-cmapctl -s quorum.device.model str ":
		f.loaded, _ = corosync.Parse(strings.Replace(f.loaded.String(), "model: net", "", 1))
		f.qdevice = nil
	case "corosync-cfgtool -R":
		f.reload()
		f.partner.reload()
	case "systemctl restart witness-agent":
		f.agentRuns = true
	case "systemctl restart corosync-qdevice", "systemctl start corosync-qdevice":
		f.runQdevice()
	case "systemctl stop corosync-qdevice":
		f.qdevice = nil
	}
	return "", nil
}

func (f *fakeNode) countQuorum() int {
	s, err := f.loaded.Settings()
	f.check(err)
	if s.Device != nil {
		return (len(s.Nodes)+1)/2 + 1
	}
	return 1
}

func (f *fakeNode) buildReport() *witnessv1.ClusterReport {
	if !f.agentRuns {
		return nil
	}
	c, err := f.loadConf()
	r := &witnessv1.ClusterReport{JoinRequest: f.readFile("state/" + joinFile), Unused: err == nil && !c.usesAgent}
	if f.usesWitness() && !f.portBlocked {
		r.Qdevice, r.Timeout = witnessv1.QdeviceState_QDEVICE_STATE_UP, durationpb.New(f.qdevice.Timeout)
		r.Vote, r.Confirmed = witnessv1.Vote_VOTE_YES, !f.voteRefused
	}
	return r
}

// buildStatus also gives the partner's agent its turn, so that the tests need no goroutine.
func (f *fakeNode) buildStatus(ctx context.Context) (agentStatus, error) {
	if !f.agentRuns {
		return agentStatus{}, errors.New("the agent is stopped")
	}
	if (f.usesWitness() || f.partner.switched || f.partner.hasState(undoFile)) &&
		!filesys.IsLocked(f.partner.statePath(lockFile)) {
		_ = f.partner.resumeRequest(ctx)
	}
	return agentStatus{
		witnessAnswers: true, hasVote: f.usesWitness() && !f.voteRefused, report: f.buildReport(),
		answer: &witnessv1.ClusterAnswer{PartnerReport: f.partner.buildReport()},
	}, nil
}

func (f *fakeNode) runJoin(o Options) error {
	return f.join(f.t.Context(), o, func(context.Context) error { return nil })
}

func (f *fakeNode) runLeave() error { return f.leave(f.t.Context(), false) }
