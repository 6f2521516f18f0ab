package main

const (
	lossFile          = "witnessd/pair/loss.go"
	promotionPlanFile = "witnessd/pair/promotion_plan.go"
)

// rankingMutants returns bugs in the ranking of copies (R29).
func rankingMutants() []mutant {
	return []mutant{
		{"forced-past-a-better-copy", "R29", "An operator who accepts a loss accepts any loss.",
			oneEdit(promotionPlanFile, `if c.Behind == "" {`, "if true {"),
			[]command{scenario("TestRanking")}},
		{"kept-commits-win-unasked", "R29", "An older primary has acknowledged nothing since it opened.",
			oneEdit(promotionPlanFile, `other != "" {`, "false {"),
			[]command{scenario("TestChoicesForKeptCommits")}},
		{"copies-ranked-only-at-the-start", "R29", "No host returns while a forced failover runs.",
			oneEdit(promotionPlanFile, "p.AcceptLoss && !w.targetNamed", "false"),
			[]command{scenario("TestRanking")}},
		{"dead-host-as-new-mirror", "R29", "The old primary will be back soon.",
			oneEdit(promotionPlanFile, "c.Host == target || !c.Reachable", "!isReplica || c.Host == target || !c.Reachable"),
			[]command{scenario("TestRanking")}},
		{"site-standby-beside-a-better-spare", "R29", "No spare is ahead of the site standby.",
			oneEdit(witnessSiteFile, "to := chooseSiteTarget(r, &w, now)", "to := p.Target"),
			[]command{scenario("TestRanking")}},
		{"restarted-site-standby-trusted", "R24", "The site standby still has what it has confirmed.",
			oneEdit(witnessSiteFile, "q.require(!rep.OnlyMarksChecked,", "q.require(true,"),
			[]command{scenario("TestRevertedSiteStandby")}},
		{"reconnected-site-standby-trusted", "R27", "A replica that streams again has what it had confirmed.",
			oneEdit("agent/lease/continuity.go", "caughtUp := (!s.IsReplica() && hasMarkedCommits) || (goal.position > 0 && goal.isReachedBy(e))",
				"caughtUp := true || hasMarkedCommits || (goal.position > 0 && goal.isReachedBy(e))"),
			[]command{scenario("TestRevertedSiteStandby")}},
		{"site-failover-leaves-no-mark", "R27", "The standby keeps its data until its promotion ends.",
			oneEdit("witnessd/pair/mark.go", "r.SiteLeasesWithheld() && !end.IsZero()", "false"),
			[]command{scenario("TestFaultDuringSitePromotion")}},
		{"lower-bound-taken-as-exact", "R29", "A stopped server's data ends at its last checkpoint.",
			oneEdit("internal/protocol/lineage/compare.go", ` && !h.Stopped`, ""),
			[]command{scenario("TestRanking")}},
		{"warning-ignored-in-loss", "R29", "An armed pair loses nothing, whatever its hosts warn of.",
			oneEdit(lossFile, `text != "" && restsOnWaiting`, `text != "" && restsOnWaiting && false`),
			[]command{scenario("TestStatedLosses")}},
		{"warning-ends-with-the-server", "R29", "The primary's last report has all of its warnings.",
			oneEdit(lossFile, "s.Report.Engine.Stopped || s.durability.Unchecked", "false"),
			[]command{scenario("TestWarningOutlastsCrash")}},
		{"failover-lost-nothing-unexamined", "R29", "No commit is acknowledged before the mirror has it.",
			oneEdit("witnessd/pair/cost.go", `		t.Former = r.Primary
		t.FormerEpoch = r.Epoch
`,
				`
`),
			[]command{scenario("TestStatedLosses")}},
	}
}
