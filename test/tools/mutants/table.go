package main

// allMutants returns the whole table, grouped by subject.
func allMutants() []mutant {
	var all []mutant
	for _, part := range [][]mutant{
		leaseMutants(), leaderMutants(), promotionMutants(), epochFileMutants(), armingMutants(), releaseMutants(),
		restartMutants(), operatorMutants(), restoreMutants(), membershipMutants(), intervalMutants(), revertMutants(),
		incarnationMutants(), drainMutants(), replicaMutants(), siteMutants(), markMutants(), clusterMutants(),
		rankingMutants(), operationMutants(),
		withholdingMutants(),
		postgresMutants(),
	} {
		all = append(all, part...)
	}
	return all
}

// The files in which bugs are planted.
const (
	watchFile     = "witnessd/pair/watch.go"
	stepFile      = "witnessd/pair/step.go"
	applyFile     = "witnessd/pair/apply.go"
	commandFile   = "witnessd/pair/command.go"
	verdictFile   = "witnessd/pair/verdict.go"
	formFile      = "witnessd/pair/verdict_form.go"
	procedureFile = "witnessd/pair/procedure.go"
	leaseFile     = "agent/lease/lease.go"
	recordFile    = "agent/lease/record.go"
	partnerFile   = "agent/lease/partner.go"
	commitsFile   = "agent/lease/commits.go"
	releaseFile   = "agent/lease/release.go"
	sickDiskFile  = "agent/lease/sick_disk.go"
	operateFile   = "agent/lease/operate.go"
)

// oneEdit returns the edits of a mutant that changes a single place.
func oneEdit(file, old, replacement string) []edit { return []edit{{file, old, replacement}} }
