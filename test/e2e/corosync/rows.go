package main

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/e2e/corosync/internal/host"
)

// mode is who decides: the witness with one of its handover policies, or corosync-qnetd.
type mode string

const (
	manual mode = "manual"
	auto   mode = "auto"
	stock  mode = "qnetd"
)

var (
	witnessModes = []mode{manual, auto}
	allModes     = []mode{manual, auto, stock}
)

// overlap is a row's rule for two nodes that hold the vote at once.
type overlap int

const (
	overlapNever     overlap = iota
	overlapWithStock         // qnetd must have two holders, which proves that the judge finds them
	overlapWithAuto          // the documented exception of handover auto
)

// row is one scenario. It begins with a whole cluster, which must be whole again once all faults are repaired.
type row struct {
	name, text string
	modes      []mode
	setup      setup
	overlap    overlap
	// compared rows run comparedRuns times, and the witness may take at most comparedMargin longer than qnetd.
	compared bool
	run      func(*lab)
}

// section is a table of the page.
type section struct {
	title string
	rows  []row
}

func listSections() []section {
	return []section{
		{"A whole cluster splits", slices.Concat(listSplitRows(), listLateRows(), listRankRows())},
		{"The holder fails", listHolderRows()},
		{"The witness fails", slices.Concat(listSurvivorRows(), listElectionRows())},
		{"The agent fails", listAgentRows()},
		{"Administration", listAdminRows()},
		{"Enrollment", listEnrollRows()},
		{"PostgreSQL under Pacemaker", listPostgresRows()},
		{"Random faults", listRandomRows()},
		{"The short run of CI", listShortRows()},
	}
}

// selectRows returns the rows that match a comma-separated list of names, in which * is a wildcard.
func selectRows(patterns string) (rows []row, err error) {
	for pattern := range strings.SplitSeq(patterns, ",") {
		found := false
		for _, s := range listSections() {
			for _, r := range s.rows {
				matches, _ := path.Match(pattern, r.name) // a malformed pattern matches nothing
				found = found || matches
				if matches && !slices.ContainsFunc(rows, func(other row) bool { return other.name == r.name }) {
					rows = append(rows, r)
				}
			}
		}
		if !found {
			return nil, fmt.Errorf("no row matches %q; see docs/reference/failure-matrix-clusters.md", pattern)
		}
	}
	return rows, nil
}

// listShortRows returns rows that a slow machine cannot fail. They wait for no device timeout, so it can be long.
func listShortRows() []row {
	patient := setup{timeout: time.Minute}
	return []row{{
		name: "short", modes: witnessModes, setup: patient,
		text: "With a timeout of 60 s: a split, then the leader and the holder's agent are killed. The holder keeps quorum.",
		run: func(l *lab) {
			holder, _ := l.awaitSplit()
			l.expectConnection(holder, func() {
				l.killNode(l.findLeader())
				l.killUnit(holder, host.Agent)
				l.repairNetwork()
				l.awaitWhole()
			})
		},
	}, {
		name: "short-judge", modes: []mode{stock}, setup: patient, overlap: overlapWithStock,
		text: "With that timeout: a split, then the holder's qdevice is killed and restarted. The judge finds two holders.",
		run: func(l *lab) {
			holder, loser := l.awaitSplit()
			l.killUnit(holder, host.Qdevice)
			l.awaitHolder(loser)
			l.observe(time.Second)
			l.startUnits(holder)
		},
	}}
}
