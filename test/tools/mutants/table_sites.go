package main

const (
	promoteReplicaFile = "witnessd/pair/promote_replica.go"
	agentSiteFile      = "agent/lease/site.go"
	witnessSiteFile    = "witnessd/pair/site.go"
)

// siteMutants returns bugs in the promotion of a replica, by force (R21, R22) or automatically (R23, R24).
func siteMutants() []mutant {
	return []mutant{
		{"only-the-primary-must-be-off", "R21", "The recorded mirror does not serve.",
			oneEdit(promoteReplicaFile, "[...]HostID{r.Primary, r.Mirror}", "[...]HostID{r.Primary}"),
			[]command{scenario("TestForcedPromotion")}},
		{"answered-while-presumed-off", "R21 R22", "A procedure takes effect when it is applied.",
			oneEdit(promoteReplicaFile, "return (w.Pending.presumesOff && !r.IsReplica(h)) || (r.promotesReplica() && slices.Contains(r.Procedure.Off, h))",
				"return r.promotesReplica() && slices.Contains(r.Procedure.Off, h)"),
			[]command{scenario("TestForcedPromotion")}},
		{"mirror-opens-after-a-boot", "R22", "The mirror knows of every promotion.",
			oneEdit(partnerFile, "if s.partnerMayOpen(msg) {", "if true {"),
			[]command{scenario("TestForcedPromotion")}},
		{"site-lease-ignores-the-data", "R23", "A standby whose agent answers is replicating.",
			oneEdit(agentSiteFile, "min(e.Sent, site.confirmed)", "e.Sent"),
			[]command{scenario("TestSiteLease")}},
		{"site-bound-from-the-answer", "R23", "The primary learns of every recorded request.",
			oneEdit(agentSiteFile, `return s.File.Site.Standby != ""`, `return s.File.Site.Standby != "" && s.File.Revision > s.File.Site.Asked`),
			[]command{scenario("TestSiteArming")}},
		{"site-freed-by-an-older-answer", "R23", "An answer without a standby refuses the request.",
			oneEdit(agentSiteFile, "e.Revision > f.Asked", "e.Revision >= f.Asked"),
			[]command{scenario("TestSiteArming")}},
		{"site-request-not-saved", "R23", "After a restart the witness names the standby again.",
			oneEdit(agentSiteFile, "\t\ts.saveFile(o)\n", ""),
			[]command{scenario("TestSiteArming")}},
		{"site-request-lost-with-the-file", "R23", "A host without an epoch file has asked for nothing.",
			oneEdit(recordFile, "\t\ts.assumeSiteRequest(e)\n", ""),
			[]command{scenario("TestSiteArming")}},
		{"site-lease-without-watchdog-time", "R23", "The kernel fence stops every writer.",
			oneEdit(agentSiteFile, "s.File.Site.Limit - s.File.Timing.Lease", "s.File.Site.Limit"),
			[]command{scenario("TestSiteFailover")}},
		{"site-promise-forgotten", "R24", "A restarted standby has granted nothing.",
			oneEdit(agentSiteFile, "site.promise = now.Add(file.Site.Limit)", "site.promise = now"),
			[]command{scenario("TestSiteFailover")}},
		{"site-promise-reverted", "R24", "A host whose file makes it the primary has granted no site lease.",
			oneEdit(leaseFile, "newSiteState(file, mark, now)",
				"newSiteState(file, mark, now); if file.Primary == self { s.site.promise = 0 }"),
			[]command{scenario("TestSiteFailover")}},
		{"site-failover-on-an-old-report", "R24", "A standby that reported no promise grants no more.",
			oneEdit(witnessSiteFile, "confirmed := w.knowsRecord(r, p.Target)", "confirmed := true"),
			[]command{scenario("TestSiteFailover")}},
		{"site-lease-not-withheld", "R24", "No request arrives after the last site lease has expired.",
			oneEdit(agentSiteFile, "f.Site.Withheld || ", ""),
			[]command{scenario("TestSiteFailover")}},
		{"site-failover-beside-the-mirror", "R24", "The site is lost if the primary is.",
			oneEdit(witnessSiteFile, "gone := w.isUnreachable(r, m.Host, now)", "gone := w.isUnreachable(r, r.Primary, now)"),
			[]command{scenario("TestSiteFailover")}},
	}
}
