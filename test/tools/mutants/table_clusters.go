package main

const (
	voterFile         = "internal/corosync/vote/voter.go"
	clusterAdminFile  = "witnessd/cluster/admin.go"
	clusterDecideFile = "witnessd/cluster/decide.go"
	clusterRecordFile = "witnessd/cluster/record.go"
	clusterRulesFile  = "witnessd/cluster/rules.go"
	clusterWatchFile  = "witnessd/cluster/watch.go"
)

// clusterMutants returns bugs in the vote for corosync clusters. The leader keeps R2 for pairs and clusters alike, so
// leaderMutants covers that rule.
func clusterMutants() []mutant {
	return []mutant{
		{"vote-for-any-ring", "C1", "An answer is about the current ring.",
			oneEdit(voterFile, "case a.Ring != v.View.Ring:", "case false:"),
			[]command{cluster("TestRandomFaults")}},
		{"vote-before-the-commit", "C1", "The next leader chooses the same winner.",
			oneEdit(clusterRulesFile, "case m.holdsVote(i) && rep.Ring == m.Ring:", `case m.holdsVote(i) || m.Verified && m.Holder == "":`),
			[]command{cluster("TestRandomFaults")}},
		{"vote-for-an-unrecorded-ring", "C1", "The holder needs no command for a new ring.",
			oneEdit(clusterRulesFile, "m.holdsVote(i) && rep.Ring == m.Ring", "m.holdsVote(i)"),
			[]command{cluster("TestHolderWaitsUntilItsRingIsRecorded")}},
		{"vote-undone-by-a-late-report", "C2", "The latest report is newer than the record.",
			oneEdit(clusterWatchFile, " && m.reportOf(i).Revision == uint64(m.Revision)", ""),
			[]command{cluster("TestLateReportsDoNotUndoDecision")}},
		{"vote-shared-by-the-partner", "C2", "Either node can report a rejoin.",
			oneEdit(clusterDecideFile, `, m.Holder != "" && !m.isFree(i):`, ":"),
			[]command{cluster("TestRestoreKeepsPermanentVote")}},
		{"vote-before-the-loser", "C3", "Both nodes notice a split at once.",
			oneEdit(clusterRulesFile, "return m.watch.nodes[partner].leaseEnd, true", "return 0, true"),
			[]command{cluster("TestRandomFaults")}},
		{"vote-release-unconfirmed", "C3", "A NACK takes effect when it is sent.",
			oneEdit(voterFile, "r.Vote == No && r.Confirmed", "r.Vote == No"),
			[]command{cluster("TestRandomFaults")}},
		{"vote-release-outlives-a-grant", "C3", "A node that has released the vote stays without it.",
			oneEdit(clusterDecideFile, "n.grants++", ""),
			[]command{cluster("TestOldReleaseDoesNotCount")}},
		{"vote-permanent-after-a-rejoin", "C4", "Only the witness ends a permanent vote.",
			oneEdit(voterFile, " && len(view.Members) == 1 && len(v.View.Members) == 1", " && v.Connected"),
			[]command{cluster("TestPermanentVoteEndsWithRejoin")}},
		{"vote-policy-changed-while-held", "C4", "The holder learns of a new policy.",
			oneEdit(clusterAdminFile, `*q.Handover == HandoverAuto && m.Holder != ""`, "false"),
			[]command{cluster("TestRefusedRequests")}},
		{"vote-ends-with-its-lease", "C5", "The agent always sends its NACK in time.",
			oneEdit(clusterWatchFile, "end.Add(t.Overrun())", "end"),
			[]command{cluster("TestAutoHandoverOutlastsFrozenAgent")}},
		{"vote-ends-with-its-client", "C5", "corosync notices at once that qdevice was killed.",
			oneEdit("internal/corosync/vote/timeout.go", "2*t.EchoInterval() + time.Duration(t)", "2 * t.EchoInterval()"),
			[]command{cluster("TestAutoHandoverOutlastsFrozenAgent")}},
		{"vote-restored-for-either-node", "C6", "A vote that nobody has may go to anybody.",
			oneEdit(clusterRulesFile, "!m.Verified && m.reportOf(i).Vote != vote.Yes && m.Handover == HandoverManual", "false"),
			[]command{cluster("TestRestoreDoesNotGuessHolder")}},
		{"vote-restored-without-release", "C6", "A silent node has no vote.",
			oneEdit(clusterRulesFile, "return 0, m.hasReleased(partner)", "return 0, true"),
			[]command{cluster("TestRandomFaults")}},
		{"vote-leased-from-receipt", "R1", "An answer takes no time.",
			oneEdit(voterFile, "leaseEnd := sent.Add(", "leaseEnd := now.Add("),
			[]command{cluster("TestLateAnswerDoesNotExtendLease")}},
		{"vote-while-it-moves", "R3", "The record is valid until the command is applied.",
			oneEdit(clusterRulesFile, "case m.watch.moving, ", "case "),
			[]command{cluster("TestNoLeaseWhileVoteMoves")}},
		{"vote-free-under-a-new-leader", "R4", "Leases end with their leader.",
			oneEdit(clusterWatchFile, "w.inheritLeases(r.Timeout)", ""),
			[]command{cluster("TestRandomFaults")}},
		{"vote-by-a-deposed-leader", "R6", "The revision is enough to detect a stale command.",
			oneEdit(clusterRecordFile, "case c.Term != logged:", "case false:"),
			[]command{cluster("TestApply")}},
		{"vote-timeout-of-the-backup", "R12 R4", "No lease is longer than the restored record allows.",
			oneEdit(clusterWatchFile, "w.inheritLeases(c.Next.Timeout)", ""),
			[]command{cluster("TestRestoreOfShorterTimeout")}},
		{"vote-timeout-of-the-partner", "R12", "The recorded timeout never falls.",
			oneEdit(voterFile, "min(a.Timeout, v.View.Timeout)", "a.Timeout"),
			[]command{cluster("TestLeaseDoesNotOutlastLoweredTimeout")}},
		{"vote-forced-from-a-live-node", "R14", "The operator has checked that the host is off.",
			oneEdit(clusterAdminFile, "other.Client != vote.ClientDown || !other.Confirmed", "!other.Confirmed"),
			[]command{cluster("TestRefusedRequests")}},
		{"vote-for-a-clone", "R17", "A host name is one machine.",
			oneEdit(clusterWatchFile, "m.isHolder(i) && m.reportOf(i).Incarnation == m.Incarnation", "m.isHolder(i)"),
			[]command{cluster("TestRandomClones")}},
	}
}
