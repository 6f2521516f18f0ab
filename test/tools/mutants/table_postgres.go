package main

const postgresDir = "agent/engine/postgres/"

// postgresTests are the engine's tests of rules R27 and R28. They need PostgreSQL's binaries.
const postgresTests = "^Test(OlderThanMark|SkippedTimelines|KeepsCommits|CanceledWait)$"

func postgres(name string) []command {
	return []command{{suite: postgresSuite, args: []string{"-test.run=^" + name + "$"}}}
}

// postgresMutants returns bugs in how the PostgreSQL engine enforces the marks.
func postgresMutants() []mutant {
	return []mutant{
		{"postgres-promotes-older-copy", "R27", "The witness has already compared the copy with the mark.",
			oneEdit(postgresDir+"history.go", "peer.CheckMark(e.lineageOf(end))", "peer.CheckMark(nil)"),
			postgres("TestOlderThanMark")},
		{"postgres-reuses-timeline", "R27", "PostgreSQL finds an unused timeline ID by itself.",
			oneEdit(postgresDir+"promote.go", "a.peer.UsedTimeline", "0"),
			postgres("TestSkippedTimelines")},
		{"postgres-clones-without-proof", "R28", "A clone saves the old directory, so it loses nothing.",
			oneEdit(postgresDir+"clone.go", "f.checkDiscard(ctx)", "ctx.Err()"),
			postgres("TestKeepsCommits")},
		{"postgres-ignores-canceled-waits", "R28", "With synchronous replication, every commit waits for the mirror.",
			oneEdit(postgresDir+"walreport/summary.go", " && l.Canceled == CancelTally{}", ""),
			postgres("TestCanceledWait")},
	}
}
