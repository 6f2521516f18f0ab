package backend

import (
	"slices"
	"strings"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// inRaft reports whether this node's Raft configuration includes the node itself.
func (b *Backend) inRaft(st Status) bool {
	return slices.ContainsFunc(st.Members, func(m Member) bool { return m.ID == b.NodeID })
}

// NotMember reports whether this node was removed or waits for node add. An empty node with a list of nodes is neither:
// it founds the witness, or rejoins by itself.
func (b *Backend) NotMember(st Status) bool {
	if st.Empty {
		return len(b.ConfiguredNodes) == 0
	}
	return len(st.Members) > 0 && !st.CatchingUp && !b.inRaft(st)
}

// AdvertisedNodes returns the nodes to advertise to agents. A removed node never receives the entry that takes it out
// of the ledger, so it leaves itself out.
func (b *Backend) AdvertisedNodes(st Status) []ledger.Node {
	if !b.NotMember(st) {
		return b.AllNodes()
	}
	return slices.DeleteFunc(slices.Clone(b.AllNodes()), func(n ledger.Node) bool { return n.ID == b.NodeID })
}

// NotMemberRefusal sends a caller to the other nodes.
func (b *Backend) NotMemberRefusal(st Status, reason pair.Reason) *pair.Refusal {
	var others []string
	for _, n := range b.AdvertisedNodes(st) {
		others = append(others, n.APIAddress)
	}
	if st.Empty || len(others) == 0 {
		return &pair.Refusal{Reason: reason, Detail: "node " + b.NodeID + " is not a member of a witness yet",
			Do: "use the address of a member as the endpoint"}
	}
	return &pair.Refusal{Reason: reason, Detail: "node " + b.NodeID + " is no longer a member of the witness",
		Do: "stop it, and use the other nodes as endpoints: " + strings.Join(others, ", ")}
}

// IsMember reports whether a node belongs to the witness. A removed node's certificate stays valid until it is
// revoked.
func (b *Backend) IsMember(node string) bool {
	return slices.ContainsFunc(b.AllNodes(), func(n ledger.Node) bool { return n.ID == node }) ||
		slices.ContainsFunc(b.Group.Status().Members, func(m Member) bool { return m.ID == node })
}

// AllNodes returns the witness's nodes from the ledger, or from the configuration while the ledger has none.
func (b *Backend) AllNodes() []ledger.Node {
	all := b.Ledger.Nodes()
	if len(all) > 0 {
		return all
	}
	return b.ConfiguredNodes
}

func (b *Backend) apiAddress(node string) string {
	for _, list := range [][]ledger.Node{b.Ledger.Nodes(), b.ConfiguredNodes} {
		if i := slices.IndexFunc(list, func(n ledger.Node) bool { return n.ID == node }); i >= 0 {
			return list[i].APIAddress
		}
	}
	return ""
}
