package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/corosync"
)

// checkJoin returns every reason why this node cannot switch to the witness now.
func (n *node) checkJoin(ctx context.Context, c conf) error {
	status, err := n.readQuorum(ctx)
	if err == nil {
		err = cmp.Or(checkRing(c, status), checkOwnVotes(c, status))
	}
	refusal, _ := n.checkSBD(ctx, c)
	return errors.Join(checkConf(c), checkOptions(c, status), err, n.checkHost(), refusal)
}

func checkConf(c conf) error {
	var problems []error
	require := func(ok bool, format string, args ...any) {
		if !ok {
			problems = append(problems, fmt.Errorf(format, args...))
		}
	}
	require(c.ClusterName != "", "totem.cluster_name is not set, and corosync-qdevice needs it; set it on both nodes")
	require(c.file.Get("quorum.provider") == "corosync_votequorum",
		"quorum.provider must be corosync_votequorum, because no other provider supports a quorum device")
	require(len(c.Nodes) == 2, "the witness serves only clusters of two nodes, but the node list has %d", len(c.Nodes))
	for _, node := range c.Nodes {
		require(node.Votes == 1, "node %s has %d votes, so the witness's vote would not decide; set quorum_votes to 1",
			cmp.Or(node.Name, node.Address), node.Votes)
	}
	expected := c.file.Get("quorum.expected_votes")
	require(slices.Contains([]string{"", "2", "3"}, expected),
		"quorum.expected_votes (%s) does not fit two nodes; remove it", expected)
	require(!c.shared || c.file.Get("totem.config_version") != "",
		"totem.config_version is not set, so Proxmox would not distribute the file; set it")
	if d := c.Device; d != nil {
		require(d.Model == "net", "the quorum device has model %s, and only model net can be replaced; remove it", d.Model)
		require(d.Algorithm == "ffsplit", "the quorum device uses algorithm %s, but the witness supports only ffsplit, "+
			"which takes the vote from one node before the other gets it; set algorithm: ffsplit on both nodes", d.Algorithm)
	}
	return errors.Join(problems...)
}

// checkOptions refuses options that do not work with the witness. corosync reads them only when it starts, so they may
// be active although the file no longer has them.
func checkOptions(c conf, status corosync.Status) error {
	const forbidden = "corosync does not allow that with a quorum device"
	var problems []error
	for _, option := range []struct{ key, flag, why string }{
		{"last_man_standing", "LastManStanding", forbidden},
		{"auto_tie_breaker", "AutoTieBreaker", forbidden},
		{"allow_downscale", "AllowDownscale", forbidden},
		{"wait_for_all", "WaitForAll", "with the witness, a cluster that has lost quorum would not regain it"},
	} {
		implied := option.key == "wait_for_all" && status.Has("2Node") // and ends with two_node
		if cmp.Or(c.file.Get("quorum."+option.key), "0") != "0" || (status.Has(option.flag) && !implied) {
			problems = append(problems, fmt.Errorf("quorum.%s is on, and %s; remove it on both nodes and restart corosync",
				option.key, option.why))
		}
	}
	return errors.Join(problems...)
}

// checkRing verifies that all nodes are in one quorate ring.
func checkRing(c conf, status corosync.Status) error {
	switch {
	case status.Members != len(c.Nodes):
		return fmt.Errorf("the ring has %d of %d nodes, so quorum may depend on the device; start or reconnect the other "+
			"node", status.Members, len(c.Nodes))
	case !status.Has("Quorate"):
		return errors.New("the cluster has no quorum; see corosync-quorumtool -s")
	}
	return nil
}

// checkOwnVotes verifies that a ring of all nodes is quorate without any device.
func checkOwnVotes(c conf, status corosync.Status) error {
	votes := 0
	for _, node := range c.Nodes {
		votes += int(node.Votes)
	}
	if votes < status.Quorum {
		return fmt.Errorf("quorum needs %d votes, and the nodes have %d without the device; see corosync-quorumtool -s",
			status.Quorum, votes)
	}
	return nil
}

func (n *node) checkHost() error {
	if _, err := n.findBinary("corosync-qdevice"); err != nil {
		return fmt.Errorf("%w; install the package of that name on both nodes", err)
	}
	if n.config.HTTP.Listen == "" {
		return errors.New("http.listen is empty in the agent's configuration, so the vote cannot be verified; set it")
	}
	return nil
}

// checkVote verifies that corosync has a quorum device, and that the agent has the witness's vote for it. corosync's
// total proves nothing, because it need not include that vote while both nodes are in the ring.
func (n *node) checkVote(ctx context.Context) error {
	s, err := n.askAgent(ctx)
	switch {
	case err != nil:
		return err
	case !isConnected(s.report):
		return errors.New("corosync-qdevice is not connected to the agent; see systemctl status " + qdeviceUnit)
	case !s.hasVote:
		return errors.New("this node does not have the witness's vote; see witnessctl cluster explain " +
			cmp.Or(s.answer.GetName(), "NAME"))
	}
	status, err := n.readQuorum(ctx)
	if err == nil && !status.Has("Qdevice") {
		return errors.New("corosync-qdevice is not registered with corosync; see journalctl -u corosync")
	}
	return err
}

// checkDeviceVote verifies that corosync counts the vote of a server such as corosync-qnetd.
func (n *node) checkDeviceVote(ctx context.Context) error {
	status, err := n.readQuorum(ctx)
	if err == nil && !status.HasDeviceVote() {
		return errors.New("corosync does not count the quorum device's vote; see corosync-qdevice-tool -sv")
	}
	return err
}

// checkVersions verifies that no node has a lower config_version, with which corosync would refuse to start.
func (n *node) checkVersions(ctx context.Context, c conf) error {
	out, err := n.run(ctx, "corosync-cmapctl", "runtime.members")
	if err != nil {
		return err
	}
	keys := corosync.ParseKeys(out)
	own := cmp.Or(c.file.Get("totem.config_version"), "0")
	for _, node := range c.Nodes {
		if version := keys[fmt.Sprintf("runtime.members.%d.config_version", node.ID)]; version != "" && version != own {
			return fmt.Errorf("node %d runs config_version %s, but %s has %s, and corosync does not start with the lower "+
				"one; make both nodes' files equal, then run corosync-cfgtool -R", node.ID, version, c.path, own)
		}
	}
	return nil
}
