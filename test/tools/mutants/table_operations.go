package main

const operationTableFile = "witnessd/pair/operation_table.go"

// operationMutants returns planned work that delays a repair (R32).
func operationMutants() []mutant {
	return []mutant{
		{"drill-keeps-the-spare-out", "R32", "A drill needs its two hosts, and its mirror will return.",
			oneEdit("witnessd/pair/operation.go", "planSpare(actual, w, now); ok {", "planSpare(actual, w, now); ok && r.Drill == nil {"),
			[]command{scenario("TestLossDuringOperation")}},
		{"reclone-of-a-replica-does-not-yield", "R32", "Work on a replica cannot be in the way of a repair.",
			oneEdit(operationTableFile, `needRepair | needPlanned | needCancel, exception: occupiesSpare,
		advance: advanceMaintenance,`, `needPlanned | needCancel, exception: occupiesSpare,
		advance: advanceMaintenance,`),
			[]command{scenario("TestLossDuringOperation")}},
	}
}
