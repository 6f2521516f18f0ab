package console_test

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/witnessd/witnessd/internal/console"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func lostPrimary(copies ...*witnessv1.CopyState) *witnessv1.Pair {
	p := nodetest.Pair("till", nodetest.Replicas, nodetest.Exposed, nodetest.Silent("db1", time.Minute))
	p.Hosts[1] = nodetest.Pair("till").GetHosts()[1]
	p.Hosts[1].Report.Engine.Following, p.Copies = false, copies
	return p
}

func TestRemedyComesFirst(t *testing.T) {
	withBrowser(t, console.Options{}, []*witnessv1.Pair{lostPrimary()}, func(b *browser) {
		for _, path := range []string{"/", "/pairs/till", "/hosts/db1"} {
			first, _, _ := strings.Cut(b.expectPage(path), "</section>")
			for _, want := range []string{"<dt>Clients", "<dt>Why", "<dt>Next", "</code><button"} {
				if !strings.Contains(first, want) {
					t.Errorf("%s: the first section lacks %q:\n%s", path, want, first)
				}
			}
		}
		b.expectPage("/", `chip dead bad" href="/hosts/db1"`, `chip warn" href="/hosts/db2"`)
		if page := b.expectPage("/pairs/till", "host up, not replicating", "has quorum"); strings.Count(page, "copy dead") != 1 {
			t.Errorf("want one dead host:\n%s", page)
		}
	})
}

func TestMostDataIsShownOnlyWhenKnown(t *testing.T) {
	withBrowser(t, console.Options{}, []*witnessv1.Pair{lostPrimary()}, func(b *browser) {
		lost, behind := &witnessv1.CopyState{Host: "db1"}, &witnessv1.CopyState{Host: "db2", Behind: "db3", Lacks: 2048}
		b.Set(lostPrimary(&witnessv1.CopyState{Host: "db3"}, behind, lost))
		b.expectPage("/pairs/till", "most data of the reachable copies", "2.0 kB behind db3")
		for _, copies := range [][]*witnessv1.CopyState{
			nil,
			{{Host: "db2"}, lost},
			{{Host: "db3", Uncertain: "db4"}, behind, lost},
			{{Host: "db3", Exact: true}, {Host: "db2", Uncertain: "db3"}, lost},
			{{Host: "db3", Diverged: "db2"}, behind, lost},
		} {
			b.Set(lostPrimary(copies...))
			b.expectAbsent("/pairs/till", "data best")
		}
		p := lostPrimary(&witnessv1.CopyState{Host: "db2", Exact: true}, &witnessv1.CopyState{Host: "db3", Exact: true}, lost)
		p.Hosts[1].Report.Engine.SystemId, p.Replicas[0].Host.Report.Engine.SystemId = "new", "old"
		b.Set(p)
		b.expectAbsent("/pairs/till", "data best")
	})
}

func TestTimelineTellsWhatHappened(t *testing.T) {
	p := nodetest.Pair("till")
	withBrowser(t, console.Options{}, nil, func(b *browser) {
		for _, e := range [][2]string{
			{"CHANGE", "CreatePair from 10.0.0.2: OK"}, {"REPLICA_SET", "db3 is a replica"}, {"ANNOUNCED", "db3 announced"},
			{"REPLICA_SET", "db3 is a replica"}, {"PROMOTED", "db1 promoted: db2 stopped and released epoch 6"},
		} {
			b.Set(p, &witnessv1.Event{Pair: p.GetId(), Host: "db1", Kind: e[0], Cause: e[1]})
		}
		_, feed, _ := strings.Cut(b.expectPage("/pairs/till", "CreatePair", "db1 became primary"), `class="feed"`)
		if feed, _, _ = strings.Cut(feed, "</ol>"); strings.Count(feed, "<li") != 2 || strings.Contains(feed, "released") {
			t.Errorf("want the promotion in plain words, and the replica once:\n%s", feed)
		}
	})
}

func TestOverviewExplainsMinorNodeProblem(t *testing.T) {
	withBrowser(t, console.Options{}, nil, func(b *browser) {
		s := nodetest.Status()
		s.Nodes[1].Problems = []*witnessv1.NodeProblem{{Text: "cannot write its log", Remedy: "restart the reader"}}
		b.Say("GetStatus", s)
		b.expectPage("/", "a witness node has a problem", "w2 cannot write its log; restart the reader")
	})
}

func TestNoQuorumNamesDeadNodes(t *testing.T) {
	withBrowser(t, console.Options{Name: "house"}, nil, func(b *browser) {
		s := nodetest.Status()
		s.Leader, s.Ready = "", false
		for i, n := range s.GetNodes() {
			n.Leader, n.Reachable, n.Sessions = false, i == 0, 7
		}
		b.Say("GetStatus", s)
		b.Say("ListPairs", &witnessv1.ListPairsResponse{
			AsOf: nodetest.Stale(), Pairs: []*witnessv1.Pair{nodetest.Pair("till", nodetest.Recorded)},
		})
		b.Fail("WatchPairs", nodetest.Refusal(codes.Unavailable, "NO_LEADER", "no leader", ""))
		for _, path := range []string{"/", "/pairs/till"} {
			b.expectPage(path, "w1</strong> up, no leader", "w2</strong> unreachable", "w3</strong> unreachable",
				"start witnessd</code>", "<dt>Or", `id="name">w1, w2, w3<`)
		}
		b.expectNoGreen("/", "<p>7 agents are connected to w1. Only a leader")
		b.Kill("w1:7401")
		b.Kill("w2:7401")
		time.Sleep(time.Minute)
		for _, path := range []string{"/", "/pairs/till", "/witness"} {
			page := b.sendRequest(http.MethodGet, path, nil).Body.String()
			if !strings.Contains(page, "start witnessd</code>") || strings.Contains(page, "up, no leader") ||
				strings.Contains(page, "agents are connected") {
				t.Errorf("%s: want a next step, and no living node:\n%s", path, page)
			}
		}
	})
}

func TestPrimaryIsNotShownAsDrained(t *testing.T) {
	p := nodetest.Pair("till")
	p.Drained = []*witnessv1.HostDrain{{Host: "db1"}, {Host: "db2"}}
	withBrowser(t, console.Options{}, []*witnessv1.Pair{p}, func(b *browser) {
		b.expectPage("/", "drain incomplete")
		b.expectPage("/hosts?q=db1", "drain incomplete")
		b.expectPage("/hosts?q=db2", ">drained<")
		b.expectPage("/hosts/db1", "still the primary of 1 pair")
	})
}

func TestLostCommitsStandOut(t *testing.T) {
	p := nodetest.Pair("till", func(p *witnessv1.Pair) { p.Cost.LossMore = true })
	withBrowser(t, console.Options{}, []*witnessv1.Pair{p, nodetest.Pair("wiki")}, func(b *browser) {
		if page := b.expectPage("/incidents", "till", "wiki"); strings.Count(page, `<td class="bad">`) != 1 {
			t.Errorf("want one of the two failovers in red:\n%s", page)
		}
	})
}

func TestOutageIsListedByItsStart(t *testing.T) {
	const row = `11:59:00 UTC</td><th scope="row"><a href="/pairs/till">`
	withBrowser(t, console.Options{}, []*witnessv1.Pair{lostPrimary()}, func(b *browser) {
		b.expectPage("/incidents", row, "ongoing for 1m<")
		if page := b.expectPage("/", row); strings.Count(page, "db1 has not reported") != 2 {
			t.Errorf("want the outage in the diagnosis and in the list:\n%s", page)
		}
		b.update(nodetest.Pair("till", func(p *witnessv1.Pair) { p.Hosts[0].Report.Serving = false }))
		b.expectPage("/", row, "no primary serving")
		p := nodetest.Pair("till", func(p *witnessv1.Pair) { p.Cost.At = nodetest.Ago(time.Minute) })
		b.update(p, &witnessv1.Event{Kind: "OUTAGE", PairName: "till", Host: "db1", At: nodetest.Ago(0), Request: `{"outage_ms":60000}`})
		b.expectPage("/incidents", row+"till</a></th><td>outage of db1")
		b.expectAbsent("/", "ongoing")

		b.update(nodetest.Pair("till", nodetest.Paused, func(p *witnessv1.Pair) { p.Hosts[0].Report.Serving = false }))
		b.expectPage("/", `id="pair-till"><td class="when">2026-11-23 12:00:00`) // and not the start of the pause
	})
}

func TestOverviewCountsUnlistedOutages(t *testing.T) {
	withBrowser(t, console.Options{}, []*witnessv1.Pair{nodetest.Pair("crm", nodetest.Exposed)}, func(b *browser) {
		if page := b.expectPage("/", "no, 1 pair would not"); strings.Index(page, "its-incidents") < strings.Index(page, "its-next") {
			t.Errorf("the past comes before a present risk:\n%s", page)
		}
		for name := range strings.SplitSeq("abcdefghijklmn", "") {
			b.update(nodetest.Pair(name, nodetest.Silent("db1", time.Minute)))
		}
		b.expectPage("/", "2 more pairs are down")
		b.expectPage("/incidents", "2 more pairs are down")
	})
}

func TestOutageIsWordedForPeople(t *testing.T) {
	p := lostPrimary()
	withBrowser(t, console.Options{By: "ann"}, nil, func(b *browser) {
		b.Set(p, &witnessv1.Event{Pair: p.GetId(), Kind: "MODE_CHANGED", By: "ann", Cause: "paused: wait 9m0s"},
			&witnessv1.Event{Pair: p.GetId(), PairName: "till", Kind: "OUTAGE", At: nodetest.Ago(time.Hour),
				Cause: "clients were without a primary for 2m4.37s"})
		b.Say("ExplainPair", &witnessv1.ExplainPairResponse{Pair: p, Verdicts: []*witnessv1.Verdict{{Asked: "SWITCHOVER",
			Preconditions: []*witnessv1.Precondition{{Detail: "db1 has not reported for 1m39.83s"}}}},
			ModeChange: &witnessv1.Precondition{Ok: true}})
		b.expectPage("/pairs/till", "threshold 5m)", "for 1m39.83s.", "for 2m4.37s", "wait 9m0s",
			"<br>db2 may lack commits that db1 has acknowledged", `<li class="plain"><strong>Writes resumed`)
		b.expectPage("/incidents", "for 2m4.37s")
		b.expectAbsent("/pairs", "no failover: pair is exposed")

		b.update(failedOverPair(), nodetest.FailedOver(failedOverPair())...)
		b.expectAbsent("/incidents/0a1b2c3d-9?pair=till", "R5")
		b.expectPage("/incidents/0a1b2c3d-9/json?pair=till", `"rule": "R5: every lease`)
	})
}

func TestForcedFailoverIsOnlyPreviewed(t *testing.T) {
	p := lostPrimary()
	withBrowser(t, console.Options{By: "ann"}, []*witnessv1.Pair{p, nodetest.Pair("wiki")}, func(b *browser) {
		b.expectAbsent("/pairs/wiki", "/failover")
		token := regexp.MustCompile(`name="token" value="([^"]+)"`).FindStringSubmatch(b.expectPage("/pairs/till/pause"))[1]
		b.expectPage("/pairs/till", `href="/pairs/till/failover"`)
		b.Say("ExplainPromotion", &witnessv1.ExplainPromotionResponse{Pair: p, Blocked: &witnessv1.Precondition{Detail: "<b>"}})
		b.expectPage("/pairs/till/failover", "it would be refused: &lt;b&gt;")
		w := b.sendRequest(http.MethodPost, "/pairs/till/failover", url.Values{"token": {token}, "epoch": {"7"}})
		if w.Code != http.StatusNotFound {
			t.Errorf("a request to force the failover: status %d", w.Code)
		}
	})
}
