package view

import (
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// VoterCount is how many voting nodes a witness has, and how many of them take part in Raft.
type VoterCount struct {
	Total  int
	Active int // zero unless the status is the leader's: no other node observes the voters
	Needed int // a majority of Total
	// Unreliable names the active voters that may be of no use in the next election.
	Unreliable []string

	ready bool // the leader is ready to make decisions
}

// Voters counts the voting nodes in a status. It is the one source of every screen's statement about the quorum.
func Voters(s *witnessv1.GetStatusResponse) VoterCount {
	c := VoterCount{ready: s.GetReady()}
	for _, n := range s.GetNodes() {
		if !n.GetVoter() {
			continue
		}
		c.Total++
		if TakesPart(s, n) {
			c.Active++
			if IsUnreliable(n) {
				c.Unreliable = append(c.Unreliable, n.GetId())
			}
		}
	}
	c.Needed = c.Total/2 + 1
	return c
}

// HasQuorum reports whether a ready leader is in contact with a majority of the voters.
func (c VoterCount) HasQuorum() bool { return c.ready && c.Active >= c.Needed }

// MayFail returns how many more voters the witness can lose; zero without a quorum.
func (c VoterCount) MayFail() int {
	if !c.HasQuorum() {
		return 0
	}
	return max(0, c.Active-len(c.Unreliable)-c.Needed)
}

// contactTimeout is the maximum age of a node's last contact if the leader reports no participation for it.
// A healthy node responds several times a second.
const contactTimeout = time.Second

// TakesPart reports whether the leader has just seen a node take part in Raft. An API that answers proves nothing.
func TakesPart(s *witnessv1.GetStatusResponse, n *witnessv1.NodeStatus) bool {
	switch {
	case !fromLeader(s):
		return false
	case n.GetParticipation() != witnessv1.Participation_PARTICIPATION_UNSPECIFIED:
		return n.GetParticipation() == witnessv1.Participation_PARTICIPATION_ACTIVE
	default:
		return n.GetId() == s.GetLeader() || (n.GetLastContact() != nil && n.GetLastContact().AsDuration() < contactTimeout)
	}
}

func fromLeader(s *witnessv1.GetStatusResponse) bool {
	return s.GetLeader() != "" && s.GetLeader() == s.GetNode()
}

// Quorum describes how many more nodes may fail.
func Quorum(s *witnessv1.GetStatusResponse) table.Cell {
	c := Voters(s)
	text := fmt.Sprintf("%d of %d voting nodes are up, %d are needed: ", c.Active, c.Total, c.Needed)
	if c.Total == 1 {
		text = fmt.Sprintf("%d of 1 voting node is up, 1 is needed: ", c.Active)
	}
	switch {
	case len(RemovedFrom(s)) > 0:
		return table.Cell{Text: table.Clean(s.GetNode()) + " is no longer a member: the quorum is unknown", Style: table.Bad}
	case s.GetLeader() == "":
		return table.Cell{Text: "no leader, so no quorum: no failover is possible", Style: table.Bad}
	case !fromLeader(s):
		return table.Cell{Text: "the leader " + table.Clean(s.GetLeader()) + " did not answer: the quorum is unknown",
			Style: table.Bad}
	case c.Active < c.Needed:
		return table.Cell{Text: text + "no failover is possible", Style: table.Bad}
	case !c.HasQuorum():
		return table.Cell{Text: text + "the leader is not ready", Style: table.Warn}
	case c.Total == 1:
		return table.Cell{Text: text + "a single node has no redundancy", Style: table.Warn}
	case len(c.Unreliable) > 0:
		without := "without " + table.Clean(strings.Join(c.Unreliable, " and ")) + " (unreliable), "
		if c.MayFail() == 0 {
			return table.Cell{Text: text + without + "one more failure can lose quorum", Style: table.Warn}
		}
		return table.Cell{Text: text + without + fmt.Sprintf("%d may fail", c.MayFail()), Style: table.Warn}
	case c.MayFail() == 0:
		return table.Cell{Text: text + "one more failure loses quorum", Style: table.Warn}
	default:
		return table.Cell{Text: text + fmt.Sprintf("%d may fail", c.MayFail())}
	}
}

// inactiveRole returns the ROLE of a running node that is known not to take part in Raft, and otherwise "".
func inactiveRole(s *witnessv1.GetStatusResponse, n *witnessv1.NodeStatus) string {
	switch p := n.GetParticipation(); {
	case p == witnessv1.Participation_PARTICIPATION_EMPTY:
		return "empty"
	case p == witnessv1.Participation_PARTICIPATION_CATCHING_UP:
		return "catching up"
	case p == witnessv1.Participation_PARTICIPATION_OTHER_WITNESS:
		return "other witness"
	case s.GetLeader() == "" && n.GetVoter():
		return "no leader"
	case fromLeader(s) && !TakesPart(s, n):
		return "no Raft"
	default:
		return ""
	}
}

// participationWarnings returns a warning for each running node that does not fully take part.
func participationWarnings(s *witnessv1.GetStatusResponse) []table.Cell {
	var list []table.Cell
	for _, n := range s.GetNodes() {
		if text := participationWarning(s, n); text != "" {
			list = append(list, table.Cell{Text: table.Clean(n.GetId() + " " + text), Style: table.Warn})
		}
	}
	return list
}

func participationWarning(s *witnessv1.GetStatusResponse, n *witnessv1.NodeStatus) string {
	switch p := n.GetParticipation(); {
	case p == witnessv1.Participation_PARTICIPATION_EMPTY && !Outside(s):
		return "has an empty data directory and no vote: it waits for a leader or, at the first start, for all other nodes"
	case p == witnessv1.Participation_PARTICIPATION_CATCHING_UP:
		return "started with an empty data directory: it gets its vote when it has caught up"
	case p == witnessv1.Participation_PARTICIPATION_OTHER_WITNESS:
		return "has the data of another witness, or of one before a restore: see docs/guides/nodes.md, Identity"
	case p == witnessv1.Participation_PARTICIPATION_DISCONNECTED && n.GetReachable():
		return "runs, but does not answer the leader at " + n.GetRaftAddress() + ": check its firewall and that address"
	case p == witnessv1.Participation_PARTICIPATION_ACTIVE && !n.GetReachable():
		return "takes part in Raft, but its API does not answer at " + n.GetApiAddress() +
			": check its firewall and that address"
	default:
		return ""
	}
}
