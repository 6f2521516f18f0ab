package main

const (
	agentReplicaFile = "agent/lease/replica.go"
	exchangeFile     = "witnessd/pair/exchange.go"
)

// replicaMutants returns bugs in replicas (R19), spares (R20), their restore (R25) and strict pairs (R26).
func replicaMutants() []mutant {
	return []mutant{
		{"streaming-replica-not-compared", "R19", "A standby that streams has not diverged.",
			oneEdit(operateFile, "s.File.Followed != s.File.Epoch || s.primaryRebooted", "false"),
			[]command{scenario("TestReplica")}},
		{"same-primary-same-history", "R19", "If the primary is the same host, no other has written.",
			oneEdit(agentReplicaFile, " && epoch == f.Epoch+1", ""),
			[]command{scenario("TestReplica")}},
		{"own-epoch-from-any-host", "R19", "An epoch is committed, whichever host relays it.",
			oneEdit(partnerFile, "(from != mirror || from != s.File.Peer.Host)", "false"),
			[]command{scenario("TestSpare")}},
		{"replica-connects-before-its-slot", "R19", "A primary that serves is ready for replicas.",
			oneEdit(agentReplicaFile, "!s.peer.plans.replicasWait", "true"),
			[]command{scenario("TestReplica")}},
		{"spare-from-any-site", "R20", "A distant mirror is better than none.",
			oneEdit(exchangeFile, "c.Place.Site() == site &&", "site != \"\" &&"),
			[]command{scenario("TestSpare")}},
		{"spare-without-a-wait", "R20", "An exposed pair has lost its mirror for good.",
			oneEdit(exchangeFile, " || now < w.SpareDue(r)", ""),
			[]command{scenario("TestSpare")}},
		{"exchange-before-primary-knows", "R20", "The primary has the right that the record shows.",
			oneEdit(exchangeFile, "p.Current().Sole && w.knowsRecord(r, r.Primary)", "true"),
			[]command{scenario("TestExchange")}},
		{"restore-trusts-listed-hosts", "R25", "The backup lists every host.",
			oneEdit(unlistedFile, "s.Report.Epoch >= r.Epoch && !r.hasHost(HostID(c.Host))", "false"),
			[]command{scenario("TestRestoredWithReplicas")}},
		{"strict-released-for-a-spare", "R26", "A sole primary has released commits.",
			oneEdit(operateFile, "s.trustedSole() && !s.strict", "s.trustedSole()"),
			[]command{scenario("TestStrict")}},
		{"strict-only-in-automatic-mode", "R26", "A paused pair needs no mirror.",
			oneEdit(commitsFile, "case s.strict && s.epoch.order", "case s.strict && s.automatic && s.epoch.order"),
			[]command{scenario("TestStrict")}},
	}
}
