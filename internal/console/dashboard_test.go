package console_test

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/console"
	"github.com/witnessd/witnessd/internal/console/samples"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestFleetAtAGlance(t *testing.T) {
	withBrowser(t, console.Options{Name: "staging"}, nodetest.Many(1700), func(b *browser) {
		page := b.expectPage("/", "Overview – staging", `Healthy <strong class="good">1,686<`, ">north</a>", " more</small>")
		if len(page) > 60_000 {
			t.Errorf("the overview has %d bytes", len(page))
		}
		b.expectPage("/pairs?q=is%3Dhealthy", "1,686 of 1,700", "PostgreSQL 17.2", `"lag">0 B<`)
	})
}

// TestCharts: a new console shows the past, from the first sample on, and the time without a leader stays a gap.
func TestCharts(t *testing.T) {
	p := nodetest.Pair("till")
	e := p.GetHosts()[0].GetReport().GetEngine()
	e.MirrorFlushed, e.CommitWait = e.GetPosition()-2048, durationpb.New(1500*time.Microsecond)
	e.CommitRate = new(float32(1234.4))
	history := &witnessv1.ListSamplesResponse{}
	for ago := 15 * time.Minute; ago > 0; ago -= time.Minute {
		if ago > 10*time.Minute || ago <= 5*time.Minute {
			history.Rounds = append(history.Rounds,
				&witnessv1.SampleRound{At: nodetest.Ago(ago), Period: durationpb.New(time.Minute),
					Pairs: []*witnessv1.PairSample{samples.Measure(nodetest.Served(p))}})
		}
	}
	withBrowser(t, console.Options{}, []*witnessv1.Pair{p, nodetest.Pair("old")}, func(b *browser) {
		b.expectPage("/pairs/till", "No charts: ")
		b.Say("ListSamples", history)
		b.Set(p, &witnessv1.Event{Pair: p.GetId(), Kind: "PROMOTED", At: nodetest.Ago(55 * time.Second)})
		page := b.expectPage("/pairs/till", "11:47:00 UTC\nflush: 2.0 kB", "11:52:00 UTC\nflush: no data",
			"11:47:00 UTC\ncommits: 1234/s", "<span>2000/s</span>", "11:52:00 UTC\ncommits: no data",
			"11:57:00 UTC\nwait: 1.5ms", ">11:50</text>", "State: healthy from 11:45:00 UTC; unknown from 11:50:00 UTC; "+
				"healthy from 11:55:00 UTC; change of primary, 11:59:05 UTC;")
		if path := regexp.MustCompile(`class="line" d="[^"]+`).FindString(page); strings.Count(path, "M") != 2 {
			t.Errorf("want a line in two parts, got %s", path)
		}
		b.Say("ListSamples", &witnessv1.ListSamplesResponse{})
		b.expectPage("/pairs/old", "Commit latency has no chart: no commit") // its agent measures no commit wait
	})
}

func TestOpenedWithoutQuorum(t *testing.T) {
	withBrowser(t, console.Options{By: "ann"}, nil, func(b *browser) {
		s := nodetest.Status()
		s.Leader, s.Ready = "", false
		b.Say("GetStatus", s)
		b.Say("ListPairs", &witnessv1.ListPairsResponse{
			AsOf: nodetest.Stale(), Pairs: []*witnessv1.Pair{nodetest.Pair("till", nodetest.Recorded)},
		})
		for _, method := range []string{"WatchPairs", "ExplainPair", "ListCampaigns"} {
			b.Fail(method, nodetest.Refusal(codes.Unavailable, "NO_LEADER", "no leader", ""))
		}
		b.expectPage("/", ">till</a>", `Down <strong class="faint">?`)
		start := time.Now()
		for _, path := range []string{"/", "/pairs", "/pairs/till", "/hosts", "/hosts/db1", "/campaigns", "/incidents", "/witness"} {
			b.expectNoGreen(path, "stored state")
			b.expectAbsent(path, `class="button"`, "unreachable", ">accepts writes")
		}
		for _, path := range []string{"/campaigns/x", "/hosts/db1/drain", "/pairs/till/switchover"} {
			if page := b.sendRequest(http.MethodGet, path, nil).Body.String(); !strings.Contains(page, "nothing can be changed") {
				t.Errorf("%s does not explain the missing leader:\n%s", path, page)
			}
		}
		if took := time.Since(start); took > 0 {
			t.Errorf("the pages waited %v for a leader", took)
		}
	})
}

func TestWaitingStepShowsThePairsState(t *testing.T) {
	withBrowser(t, console.Options{}, []*witnessv1.Pair{nodetest.Pair("till", nodetest.Exposed)}, func(b *browser) {
		steps := []*witnessv1.CampaignStep{{Pair: "till", Host: "db1", State: witnessv1.CampaignState_CAMPAIGN_STATE_WAITING}}
		b.Say("ListCampaigns", &witnessv1.ListCampaignsResponse{Campaigns: []*witnessv1.Campaign{{Id: "x", Steps: steps}}})
		b.expectPage("/campaigns/x", "waiting", "exposed: ")
	})
}

func TestOnlyWorkingActionsAreOffered(t *testing.T) {
	p := failedOverPair()
	withBrowser(t, console.Options{By: "ann"}, []*witnessv1.Pair{p}, func(b *browser) {
		actions := []string{"/till/switchover", "/till/drill", "/till/pull-plug"}
		b.expectPage("/pairs/till", actions...)
		no := &witnessv1.Verdict{Asked: "SWITCHOVER", Preconditions: []*witnessv1.Precondition{{Detail: "db8 is down"}}}
		b.Say("ExplainPair", &witnessv1.ExplainPairResponse{
			Pair: p, Verdicts: []*witnessv1.Verdict{no}, ModeChange: &witnessv1.Precondition{Ok: true},
		})
		b.Say("ExplainDrill", &witnessv1.ExplainDrillResponse{Pair: p, Verdict: no})
		b.expectAbsent("/pairs/till", actions...)
		b.expectPage("/pairs/till", "No switchover now: db8 is down.", "/till/pause")
		no.Preconditions[0] = &witnessv1.Precondition{Reason: "AGENT_AHEAD_OF_RECORD", Detail: "db8 is ahead"}
		b.Say("ExplainPair", &witnessv1.ExplainPairResponse{
			Pair: p, Verdicts: []*witnessv1.Verdict{no}, ModeChange: no.GetPreconditions()[0],
		})
		b.expectAbsent("/pairs/till", `class="button"`)
		b.expectPage("/pairs/till", "No change is possible: db8 is ahead.")
	})
}

func TestOnlyAWorkingDrainIsOffered(t *testing.T) {
	withBrowser(t, console.Options{By: "ann"}, []*witnessv1.Pair{failedOverPair()}, func(b *browser) {
		expectRefusal := func(text string) {
			b.expectPage("/hosts/db7", text)
			b.expectAbsent("/hosts/db7", `class="button"`)
		}
		expectRefusal("A campaign is in progress: drain of db7.")
		b.Fail("ListCampaigns", nodetest.Refusal(codes.PermissionDenied, "FORBIDDEN", "ann is limited by labels", ""))
		expectRefusal("ann is limited by labels")

		b.Say("ListCampaigns", &witnessv1.ListCampaignsResponse{})
		plan := nodetest.Drain(0)
		for _, step := range plan.GetSteps() {
			b.expectPage("/hosts/db7", "/hosts/db7/drain")
			step.State, step.Detail = witnessv1.CampaignState_CAMPAIGN_STATE_LEFT, "db8 is down"
			b.Say("ExplainCampaign", &witnessv1.ExplainCampaignResponse{Campaign: proto.CloneOf(plan)})
			time.Sleep(5 * time.Second)
		}
		expectRefusal("No drain now: till: db8 is down.")
		if n := len(b.Calls("ExplainCampaign")); n != 4 {
			t.Errorf("%d dry runs, want one in each interval", n)
		}
	})
}

func TestSwitchoverIsConfirmed(t *testing.T) {
	withBrowser(t, console.Options{By: "ann"}, []*witnessv1.Pair{nodetest.Pair("till")}, func(b *browser) {
		token := regexp.MustCompile(`name="token" value="([^"]+)"`).FindStringSubmatch(b.expectPage("/pairs/till/switchover"))[1]
		for kind, want := range map[string]string{"PROCEDURE_DONE": `good">Done at`, "PROCEDURE_FAILED": `bad">Failed at`} {
			b.Say("Switchover", &witnessv1.SwitchoverResponse{Procedure: kind})
			form := url.Values{"token": {token}, "epoch": {"7"}}
			next := b.sendRequest(http.MethodPost, "/pairs/till/switchover", form).Header().Get("Location")
			b.expectPage(next, "The switchover was started at 2026-11-23 12:00:00 UTC")
			b.Set(b.Get("till"), &witnessv1.Event{Pair: b.Get("till").GetId(), Kind: kind, Procedure: kind})
			b.expectPage(next, want)
		}
		b.expectAbsent("/pairs/till?receipt=unknown", `class="receipt`)

		for age, want := range map[time.Duration]string{time.Second: `warn">arming`, time.Minute: `bad">exposed`} {
			b.Set(nodetest.Pair("till", nodetest.Exposed, func(p *witnessv1.Pair) {
				p.Hosts[1] = nodetest.Pair("till").GetHosts()[1]
				p.Last = &witnessv1.Outcome{Done: true, Ended: nodetest.Ago(age),
					Procedure: &witnessv1.Procedure{Kind: witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER, Target: "db1"}}
			}))
			if page := b.expectPage("/pairs/till", want); strings.Contains(page, `class="diagnosis`) != (age == time.Minute) {
				t.Errorf("wrong advice %v after a switchover:\n%s", age, page)
			}
		}
	})
}

func TestIncidentTimeline(t *testing.T) {
	const path = "/incidents/0a1b2c3d-9?pair=till"
	p := failedOverPair()
	p.Cost.Outage = durationpb.New(4 * time.Second)
	events := nodetest.FailedOver(p)
	withBrowser(t, console.Options{}, nil, func(b *browser) {
		b.Set(p, events[:2]...)
		b.expectPage(path, "Promotion of db7 <strong>not finished")
		b.Set(p, events[2])
		b.expectPage(path, "from 2026-11-23 11:57:57.000 UTC", "Write downtime <strong>4.0s", "no end recorded")
		b.Set(p, &witnessv1.Event{Sequence: 103, Pair: p.GetId(), Kind: "ARMED", At: nodetest.Ago(115 * time.Second)})
		b.expectPage(path, `x="0.0%" width="50.0%"`, `x="0.0%" width="37.5%"`, `x="37.5%" width="12.5%"`, `x="50.0%" width="50.0%"`)
	})
}

func TestClusterIncidents(t *testing.T) {
	withBrowser(t, console.Options{}, nil, func(b *browser) {
		b.setClusters(nodetest.Cluster("pve"))
		b.expectPage("/", `Clusters ready <strong class="good">1`, `id="cluster-pve"`, `id="host-pve1"`)
		b.Say("ListEvents", &witnessv1.ListEventsResponse{Events: []*witnessv1.Event{
			{Kind: "CLUSTER_NO_VOTE", PairName: "pve", Host: "pve2", At: nodetest.Ago(0)},
		}})
		b.setClusters(nodetest.Cluster("pve", nodetest.WithoutVote))
		time.Sleep(2 * time.Second)
		b.expectPage("/", "no vote for pve2")
		b.expectPage("/incidents", "Clusters that may be down now", `href="/clusters/pve">pve</a></th><td>no vote for pve2`)
	})
}

func TestTimeZone(t *testing.T) {
	withBrowser(t, console.Options{}, nil, func(b *browser) {
		cookie := b.sendRequest(http.MethodGet, "/?tz=Asia/Tokyo", nil).Result().Cookies()[0]
		for path, want := range map[string]string{"/": "21:00:00 JST", "/?tz=": "12:00:00 UTC", "/?tz=Nowhere": "12:00:00 UTC"} {
			w := b.sendRequest(http.MethodGet, path, nil, func(r *http.Request) { r.AddCookie(cookie) })
			if !strings.Contains(w.Body.String(), want) {
				t.Errorf("%s lacks %q", path, want)
			}
		}
		b.expectPage("/", "12:00:00 UTC") // another browser
	})
}
