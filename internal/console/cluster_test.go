package console_test

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/console"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func (b *browser) expectAbsent(path string, texts ...string) {
	b.t.Helper()
	page := b.expectPage(path)
	for _, text := range texts {
		if strings.Contains(page, text) {
			b.t.Errorf("%s: %q is on the page:\n%s", path, text, page)
		}
	}
}

// setClusters gives the witness clusters, which its status counts.
func (b *browser) setClusters(clusters ...*witnessv1.Cluster) {
	b.SetClusters(clusters...)
	answer := b.Answering("GetStatus")
	b.Do("GetStatus", func(c nodetest.Call, send func(proto.Message) error) error {
		return answer(c, func(m proto.Message) error {
			s := proto.CloneOf(m.(*witnessv1.GetStatusResponse))
			s.Clusters = new(uint32(len(clusters)))
			return send(s)
		})
	})
}

func TestClusterScreens(t *testing.T) {
	withBrowser(t, console.Options{}, nil, func(b *browser) {
		b.expectAbsent("/", "luster")
		if w := b.sendRequest(http.MethodGet, "/clusters/pve", nil); w.Code != http.StatusNotFound {
			t.Errorf("an unknown cluster: status %d", w.Code)
		}
		b.setClusters(nodetest.Cluster("pve"))
		time.Sleep(4 * time.Second)
		b.expectPage("/", `headline good">Nothing is down`, `href="/clusters"`, "good.svg")
		b.expectPage("/hosts/pve1", "0.4s ago", `href="/clusters/pve"`)

		nfs := nodetest.Cluster("nfs", nodetest.WithoutVote)
		nfs.Warnings[0].Text = "<script>"
		b.setClusters(nodetest.Cluster("pve"), nfs)
		b.Say("ListEvents", &witnessv1.ListEventsResponse{Events: []*witnessv1.Event{{Kind: "CLUSTER_NO_VOTE"}}})
		time.Sleep(2 * time.Second)
		b.expectPage("/", "(1 down)", "1 cluster of 2 may be down", `chip dead bad" href="/hosts/nfs1"`, "bad.svg")
		b.expectPage("/clusters?q=PVE2", "1 of 2 clusters", "pve1 and pve2")
		b.expectPage("/clusters/nfs", "not nfs2; nfs1 unknown", "--host-off nfs1", `bad">CLUSTER_NO_VOTE`, "&lt;script&gt;")
	})
}

// TestClustersUnknown: while only the clusters cannot be read, nothing old is shown and the overview is not green.
func TestClustersUnknown(t *testing.T) {
	withBrowser(t, console.Options{By: "ann", Admin: true}, nil, func(b *browser) {
		b.setClusters(nodetest.Cluster("pve"))
		b.Fail("ListClusters", status.Error(codes.Internal, "broken"))
		b.expectPage("/", "The state of the clusters is unknown", "bad.svg")
		b.SetClusters(nodetest.Cluster("pve"))
		time.Sleep(2 * time.Second)
		b.expectPage("/clusters", "pve1 and pve2")

		b.Fail("ListClusters", status.Error(codes.Internal, "broken"))
		get := b.Answering("GetCluster")
		b.Do("GetCluster", func(c nodetest.Call, send func(proto.Message) error) error {
			if !c.Request.(*witnessv1.GetClusterRequest).GetStale() {
				return nodetest.Refusal(codes.Unavailable, "NO_LEADER", "no leader", "")
			}
			return get(c, send)
		})
		time.Sleep(4 * time.Second)
		for _, path := range []string{"/", "/clusters", "/clusters/pve", "/hosts/pve1"} {
			b.expectPage(path, "the data is stale", "bad.svg")
			b.expectAbsent(path, "pve1 and pve2", "whole", "s ago<", "unreachable", `class="button"`)
		}
	})
}

func TestClusterActions(t *testing.T) {
	for _, admin := range []bool{false, true} {
		withBrowser(t, console.Options{By: "ann", Admin: admin}, []*witnessv1.Pair{failedOverPair()}, func(b *browser) {
			b.setClusters(nodetest.Cluster("pve"), nodetest.Cluster("nfs", nodetest.WithoutVote), nodetest.Cluster("sap", nodetest.OnSecondNode))
			b.Say("ForceCluster", &witnessv1.ForceClusterResponse{})
			b.Say("SetCluster", &witnessv1.SetClusterResponse{})
			token := regexp.MustCompile(`name="token" value="([^"]+)"`).FindStringSubmatch(b.expectPage("/pairs/till/pause"))[1]
			post := func(path, typed string, want int) {
				form := url.Values{"token": {token}, "epoch": {"4"}, "target": {"nfs1"}, "typed": {typed}, "reason": {"fire"}}
				if w := b.sendRequest(http.MethodPost, path, form); w.Code != want {
					t.Errorf("%s, typed %q: status %d, want %d", path, typed, w.Code, want)
				}
			}
			if !admin {
				b.expectAbsent("/clusters/nfs", `class="button"`)
				b.expectAbsent("/clusters/pve", `class="button"`)
				post("/clusters/nfs/force", "nfs1", http.StatusNotFound)
				post("/clusters/pve/handover-auto", "", http.StatusNotFound)
				return
			}
			b.expectPage("/clusters/pve", "/clusters/pve/handover-auto")
			b.expectPage("/clusters/nfs", "/clusters/nfs/force")
			b.expectPage("/clusters/nfs/force", "nfs2 gets the vote", `name="target" value="nfs1"`, `name="epoch" value="4"`)
			for _, path := range []string{"/clusters/sap", "/clusters/pve/force", "/clusters/sap/handover-auto"} {
				b.expectAbsent(path, `class="button"`, "<form")
			}
			post("/clusters/nfs/force", "nfs2", http.StatusConflict)
			post("/clusters/nfs/force", "nfs1", http.StatusSeeOther)
			post("/clusters/pve/handover-auto", "", http.StatusSeeOther)
			for method, want := range map[string]proto.Message{
				"ForceCluster": &witnessv1.ForceClusterRequest{Cluster: "nfs", ExpectedEpoch: 4, HostOff: "nfs1", By: "ann", Reason: "fire"},
				"SetCluster":   &witnessv1.SetClusterRequest{Cluster: "pve", Handover: witnessv1.Handover_HANDOVER_AUTO, By: "ann", Reason: "fire"},
			} {
				if calls := b.Calls(method); len(calls) != 1 || !proto.Equal(calls[0].Request, want) {
					t.Errorf("%s: got %v, want %v", method, calls, want)
				}
			}
		})
	}
}
