package view

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Status shows the witness's nodes and quorum. alone means that s is one node's local view.
func (v View) Status(s *witnessv1.GetStatusResponse, alone bool) string {
	return v.StatusWithPairs(s, alone, nil)
}

// StatusWithPairs is Status, led also by the diagnoses of those pairs that are not healthy.
func (v View) StatusWithPairs(s *witnessv1.GetStatusResponse, alone bool, pairs []*witnessv1.Pair) string {
	if others := RemovedFrom(s); len(others) > 0 {
		return v.Screen.Paint(table.Clean(s.GetNode()+" is no longer a member of the witness, and cannot report its state"),
			table.Warn) + "\n" + table.Clean("the other nodes when it was removed: "+strings.Join(others, ", ")) + "\n"
	}
	var b strings.Builder
	leader := "leader " + s.GetLeader()
	style := table.Faint
	switch s.GetLeader() {
	case "":
		leader = "NO LEADER IS KNOWN"
		style = table.Bad
	case s.GetNode():
		leader = "the leader"
	}
	b.WriteString(v.Screen.Paint(table.Clean(fmt.Sprintf("answered by %s, %s, term %d, at %s", s.GetNode(), leader,
		s.GetTerm(), v.formatTime(s.GetAt()))), style) + "\n\n")
	if !alone && !Outside(s) {
		b.WriteString(v.renderDiagnoses(s, pairs))
	}
	b.WriteString(v.renderNodes(s, alone) + "\n")

	switch {
	case Outside(s):
		b.WriteString(v.Screen.Paint("this node is not a member of a witness: it is waiting for node add",
			table.Warn) + "\n")
	case alone:
		b.WriteString("this is one node's local view; the other nodes were not contacted\n")
	default:
		b.WriteString(v.renderQuorum(s) + "\n")
	}
	if s.GetLeader() != "" && !s.GetReady() {
		b.WriteString(v.Screen.Paint("not ready: the new leader is not serving agents yet", table.Warn) + "\n")
	}
	b.WriteString(v.renderVersions(s) + v.renderLines(NodeWarnings(s)) + v.backupLine(s) + Log(s) + "\n")
	return b.String()
}

// Log describes the responding node's pair count, Raft log position and generation.
func Log(s *witnessv1.GetStatusResponse) string {
	generation := "never restored"
	if s.GetGeneration() > 0 {
		generation = fmt.Sprintf("restored, generation %d", s.GetGeneration())
	}
	return fmt.Sprintf("%s, Raft log applied to %d of %d, %s",
		countOf(int(s.GetPairs()), "pair"), s.GetAppliedIndex(), s.GetCommitIndex(),
		generation)
}

// renderVersions renders Versions for a terminal.
func (v View) renderVersions(s *witnessv1.GetStatusResponse) string {
	c := Versions(s)
	if c.Text == "" {
		return ""
	}
	return v.Screen.Paint(table.Wrap(c.Text, v.Screen.Width, ""), c.Style) + "\n"
}

// Versions groups the reachable nodes by version, which should differ only during an upgrade. It is empty if no
// node is reachable.
func Versions(s *witnessv1.GetStatusResponse) table.Cell {
	var versions []string
	nodes := map[string][]string{}
	for _, n := range s.GetNodes() {
		if version := cmp.Or(n.GetVersion(), "an unknown version"); n.GetReachable() {
			if nodes[version] == nil {
				versions = append(versions, version)
			}
			nodes[version] = append(nodes[version], n.GetId())
		}
	}
	if len(versions) == 0 {
		return table.Cell{}
	}
	for i, version := range versions {
		verb := " run "
		if len(nodes[version]) == 1 {
			verb = " runs "
		}
		versions[i] = strings.Join(nodes[version], ", ") + verb + version
	}
	text := strings.Join(versions, "; ")
	style := table.Plain
	if len(versions) > 1 {
		text = "DIFFERENT VERSIONS: " + text
		style = table.Warn
	}
	return table.Cell{Text: text, Style: style}
}

// maxCertWarningHosts limits the hosts that a certificate warning names.
const maxCertWarningHosts = 5

// renderLines renders one cell per line.
func (v View) renderLines(list []table.Cell) string {
	var b strings.Builder
	for _, c := range list {
		b.WriteString(v.Screen.Paint(c.Text, c.Style) + "\n")
	}
	return b.String()
}

// NodeWarnings returns all warnings about the witness.
func NodeWarnings(s *witnessv1.GetStatusResponse) []table.Cell {
	return slices.Concat(participationWarnings(s), ProblemWarnings(s), caWarnings(s), certificateWarnings(s),
		backupFailures(s), sharedPlaces(s))
}

// certificateWarnings returns the warnings about TLS and the certificates of nodes and hosts.
func certificateWarnings(s *witnessv1.GetStatusResponse) (list []table.Cell) {
	for _, n := range s.GetNodes() {
		list = append(list, nodeCertificateWarnings(s, n)...)
	}
	if hosts := s.GetCertWarnings(); len(hosts) > 0 {
		text := "hosts with certificate warnings (see witnessctl pair show): " + joinLimited(hosts, maxCertWarningHosts)
		list = append(list, table.Cell{Text: table.Clean(text), Style: table.Warn})
	}
	return list
}

func nodeCertificateWarnings(s *witnessv1.GetStatusResponse, n *witnessv1.NodeStatus) (list []table.Cell) {
	add := func(style table.Style, text string) {
		list = append(list, table.Cell{Text: table.Clean(text), Style: style})
	}
	if n.GetInsecure() && !n.GetReachable() {
		add(table.Bad, "INSECURE: "+n.GetId()+" does not use TLS, so the other nodes cannot reach it: was it started "+
			"with --insecure?")
		return list
	}
	if n.GetInsecure() {
		add(table.Bad, "INSECURE: "+n.GetId()+" was started with --insecure and accepts unauthenticated requests")
		return list
	}
	if trouble := n.GetCertificateTrouble(); trouble != "" {
		add(table.Bad, "certificate files of "+n.GetId()+" have a problem: "+trouble)
	}
	if n.GetCertificateSuperseded() {
		add(table.Warn, "a CA rotation is in progress, and "+n.GetId()+" still has a certificate from the old CA")
	}
	switch left := n.GetCertificateExpires().AsTime().Sub(s.GetAt().AsTime()); {
	case n.GetCertificateExpires() == nil, expiresWithCA(s, n):
	case left <= 0:
		add(table.Bad, "the certificate of "+n.GetId()+" has expired: new connections fail")
	case s.GetAt().AsTime().After(n.GetCertificateRenewBy().AsTime()):
		add(table.Warn, "the certificate of "+n.GetId()+" expires in "+Duration(left))
	}
	return list
}

// Witness summarizes the witness's status for pair show. It returns "" if s is nil.
func (v View) Witness(s *witnessv1.GetStatusResponse) string {
	if s == nil {
		return ""
	}
	leader := "leader " + s.GetLeader()
	if s.GetLeader() == "" {
		leader = v.Screen.Paint("NO LEADER IS KNOWN to "+table.Clean(s.GetNode()), table.Bad)
	}
	return "witness: " + leader + "; " + v.renderQuorum(s) + "\n" + v.renderLines(sharedPlaces(s))
}

// Outside reports whether the responding node is not yet, or no longer, a member of a witness.
func Outside(s *witnessv1.GetStatusResponse) bool {
	return s.GetLeader() == "" && !slices.ContainsFunc(s.GetNodes(), func(n *witnessv1.NodeStatus) bool {
		// An empty node that knows other nodes is listed in their configuration, and needs no node add.
		waits := n.GetParticipation() == witnessv1.Participation_PARTICIPATION_EMPTY && len(s.GetNodes()) > 1
		return n.GetId() == s.GetNode() && (n.GetVoter() || waits)
	})
}

// RemovedFrom returns the API addresses of the remaining voters if the node that answered was removed, and else nil.
// Such a node lists itself without an address.
func RemovedFrom(s *witnessv1.GetStatusResponse) []string {
	if !Outside(s) {
		return nil
	}
	var others []string
	for _, n := range s.GetNodes() {
		joining := n.GetRaftAddress() != "" || n.GetParticipation() == witnessv1.Participation_PARTICIPATION_CATCHING_UP
		if n.GetId() == s.GetNode() && joining {
			return nil
		}
		if n.GetVoter() && n.GetApiAddress() != "" {
			others = append(others, n.GetApiAddress())
		}
	}
	return others
}

// renderQuorum renders Quorum for a terminal.
func (v View) renderQuorum(s *witnessv1.GetStatusResponse) string {
	c := Quorum(s)
	return v.Screen.Paint(c.Text, c.Style)
}

func (v View) renderNodes(s *witnessv1.GetStatusResponse, alone bool) string {
	return Nodes(s, alone).Render(v.Screen)
}

// Nodes has a row for each node of the witness.
func Nodes(s *witnessv1.GetStatusResponse, alone bool) table.Table {
	t := table.Table{Columns: []table.Column{
		{}, {Title: "NODE"}, {Title: "ROLE"}, {Title: "CONTACT", Right: true}, {Title: "BEHIND", Right: true},
		{Title: "SESSIONS", Right: true, Drop: 1}, {Title: "UPTIME", Right: true, Drop: 3},
		{Title: "API", Min: 12}, {Title: "RAFT", Min: 12, Drop: 4},
	}}
	if slices.ContainsFunc(s.GetNodes(), func(n *witnessv1.NodeStatus) bool { return len(n.GetPlace()) > 0 }) {
		t.Columns = append(t.Columns, table.Column{Title: "PLACE", Min: 12, Drop: 2})
	}
	for _, n := range s.GetNodes() {
		mark := table.Cell{}
		role := table.Cell{Text: "follower"}
		switch {
		case n.GetLeader():
			role = table.Cell{Text: "leader", Style: table.Good}
		case inactiveRole(s, n) != "" && !alone:
			mark = table.Cell{Text: "!", Style: table.Bad}
			role = table.Cell{Text: inactiveRole(s, n), Style: table.Bad}
		case !n.GetVoter():
			role = table.Cell{Text: "no vote", Style: table.Warn}
		}
		row := []table.Cell{mark, {Text: n.GetId()}, role, {Text: lastContact(n)},
			{Text: "-"}, {Text: "-"}, {Text: "-"}, {Text: n.GetApiAddress()}, {Text: n.GetRaftAddress()},
			{Text: formatPlaces(n.GetPlace())}}
		switch {
		case n.GetReachable():
			row[4].Text = raftLag(s, n)
			row[5].Text = strconv.FormatUint(uint64(n.GetSessions()), 10)
			row[6].Text = Duration(n.GetUptime().AsDuration())
		case alone:
			row[3].Text = "not queried"
		case TakesPart(s, n):
			row[0], row[2] = table.Cell{Text: "!", Style: table.Warn}, table.Cell{Text: "no API", Style: table.Warn}
		default:
			row[0] = table.Cell{Text: "!", Style: table.Bad}
			row[2] = table.Cell{Text: "down", Style: table.Bad}
			if n.GetInsecure() {
				row[2].Text = "no TLS"
			} else if !n.GetVoter() {
				row[2].Text = "down, no vote"
			}
			row[3].Style = table.Bad
		}
		if style, found := ProblemStyle(n); found && row[0].Style != table.Bad {
			row[0] = table.Cell{Text: "!", Style: style}
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

// raftLag formats how many log entries a node lacks, or "-" if there is no leader to compare with.
func raftLag(s *witnessv1.GetStatusResponse, n *witnessv1.NodeStatus) string {
	if s.GetLeader() == "" || n.GetParticipation() == witnessv1.Participation_PARTICIPATION_OTHER_WITNESS {
		return "-"
	}
	newest := s.GetCommitIndex()
	if fromLeader(s) {
		// In older releases the commit index counts the entries that begin a term, which no node ever applies.
		newest = s.GetAppliedIndex()
	}
	return strconv.FormatUint(newest-min(newest, n.GetAppliedIndex()), 10)
}

// lastContact formats the time since a node last responded to the leader.
func lastContact(n *witnessv1.NodeStatus) string {
	switch {
	case n.GetLeader():
		return "-"
	case n.GetLastContact() == nil && n.GetReachable():
		return "reachable"
	case n.GetLastContact() == nil:
		return "no answer"
	default:
		return Duration(n.GetLastContact().AsDuration())
	}
}

// minDiskFree is the space, in bytes, that a node needs for its Raft log and next snapshot.
const minDiskFree = 1 << 30

// Disks shows the free disk space of each reachable node, and the leader's commit latency.
func Disks(s *witnessv1.GetStatusResponse) []table.Cell {
	var list []table.Cell
	for _, n := range s.GetNodes() {
		if !n.GetReachable() || n.GetDiskFree() == 0 {
			continue
		}
		c := table.Cell{Text: n.GetId() + ": " + formatBytes(n.GetDiskFree()) + " free on its disk"}
		if n.GetDiskFree() < minDiskFree {
			c.Style = table.Bad
		}
		if took := n.GetCommitTime(); took != nil && n.GetLeader() {
			c.Text += fmt.Sprintf("; the last Raft commit took %v",
				took.AsDuration().Round(100*time.Microsecond))
		}
		list = append(list, c)
	}
	return list
}
