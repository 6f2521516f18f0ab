package view_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

const (
	down    = witnessv1.Fate_FATE_DOWN
	unknown = witnessv1.Fate_FATE_UNKNOWN
	moves   = witnessv1.Fate_FATE_MOVES
	serves  = witnessv1.Fate_FATE_SERVES
)

// TestWhatIf: pairs that stay down come first, and thousands of pairs are cut to one screen.
func TestWhatIf(t *testing.T) {
	m := &witnessv1.ListPredictionsResponse{
		AsOf: nodetest.AsOf(), Hosts: []string{"db1", "db3"}, Nodes: []string{"w3"}, VotersLeft: 2, VotersNeeded: 2,
		Pairs: []*witnessv1.Prediction{
			{Pair: "billing", Fate: down, Reason: "EXPOSED",
				Detail: "pair is exposed: the mirror may lack acknowledged commits"},
			{Pair: "crm", Fate: down, Reason: "HOSTS_LOST", Detail: "both hosts are lost"},
			{Pair: "docs", Fate: unknown, Reason: "PROCEDURE_UNDER_WAY", Detail: "switchover 0a1b-12 is at step demote"},
			{Pair: "payroll", Fate: moves, Host: "db2", Outage: durationpb.New(3500 * time.Millisecond)},
			{Pair: "sales", Fate: serves, Host: "db4", Detail: "commits wait for 2s, then db4 serves alone"},
			{Pair: "stock", Fate: serves, Host: "db4"},
		},
	}
	nodetest.Golden(t, "what-if.txt", plain(0).WhatIf(m))
	nodetest.Golden(t, "what-if-72.txt", plain(72).WhatIf(m))
	for i := range 3000 {
		m.Pairs = append(m.Pairs, &witnessv1.Prediction{Pair: fmt.Sprintf("tenant-%d", i), Fate: moves, Host: "db9"})
	}
	m.VotersLeft = 1
	text := plain(100).WhatIf(m)
	for _, words := range []string{"no failover is possible", "3001 fail over (2981 of them not shown)", "\n3006 pairs: 2 stay down, "} {
		if !strings.Contains(text, words) {
			t.Errorf("%q is not in\n%s", words, text)
		}
	}
	if lines := strings.Count(text, "\n"); lines > 40 {
		t.Errorf("%d lines", lines)
	}
	if text := plain(0).WhatIf(&witnessv1.ListPredictionsResponse{Nodes: []string{"w1"}}); !strings.Contains(text, "no pairs") {
		t.Errorf("without pairs: %s", text)
	}
}

// TestPlaces checks that locations and shared failure domains are shown.
func TestPlaces(t *testing.T) {
	p := nodetest.ServedPair("payroll", func(p *witnessv1.Pair) {
		p.Members[0].Place, p.Members[1].Place = []string{"rack=4", "site=north"}, []string{"rack=4", "site=north"}
		p.SharedPlaces = []string{"rack=4"}
	})
	s := &witnessv1.GetStatusResponse{Node: "w1", Leader: "w1", Nodes: []*witnessv1.NodeStatus{
		{Id: "w1", Voter: true, Reachable: true, Place: []string{"site=north"}},
		{Id: "w2", Voter: true, Reachable: true, Place: []string{"hypervisor=esx3", "site=south"}},
		{Id: "w3", Voter: true, Reachable: true, Place: []string{"hypervisor=esx3", "site=south"}},
	}, SharedPlaces: []*witnessv1.SharedPlace{{Place: "hypervisor=esx3", Nodes: []string{"w2", "w3"}}}}
	for text, words := range map[string][]string{
		plain(0).List([]*witnessv1.Pair{p}, nodetest.AsOf()): {"both hosts share rack 4"},
		plain(0).Show(p):          {"both hosts share rack 4", "location", "rack 4, site north"},
		plain(0).Status(s, false): {"PLACE", "hypervisor esx3, site south", "w2 and w3 share hypervisor esx3: if it fails, the witness loses quorum"},
		plain(0).Witness(s):       {"w2 and w3 share hypervisor esx3"},
	} {
		for _, w := range words {
			if !strings.Contains(text, w) {
				t.Errorf("%q is not in\n%s", w, text)
			}
		}
	}
}
